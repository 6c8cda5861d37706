//! The shop's topics, and the records of each sale.

use serde_json::{Value, json};
use thalweg_client::NewTopic;

/// Every topic has a bounded size, so that the demo can be left running.
pub(super) fn topics() -> [NewTopic; 4] {
    let small = |name: &str| NewTopic::new(name).partitions(1).config("segment.bytes", "1048576");
    let expiring = |name: &str| {
        let topic = small(name).config("cleanup.policy", "delete");
        topic.config("retention.ms", "86400000").config("retention.bytes", "16777216")
    };
    [
        expiring(ORDERS).partitions(3),
        small(CUSTOMERS).config("cleanup.policy", "compact").config("segment.ms", "600000"),
        expiring(MAIL),
        expiring(DEAD_LETTERS).config("errors.deadletterqueue.group.enable", "true"),
    ]
}

pub(super) struct Sale {
    pub key: String,
    pub order: Value,
    pub customer: String,
    pub mail: Value,
}

impl Sale {
    /// The same on every machine, so that examples can show their output.
    pub(super) fn numbered(id: i64) -> Sale {
        let hash = thalweg_client::producer::murmur2(&id.to_be_bytes()) as usize;
        let (person, quantity) = (hash % PEOPLE.len(), 1 + (hash >> 16) % 3);
        let ((name, country), (item, cents)) = (PEOPLE[person], ITEMS[(hash >> 8) % ITEMS.len()]);
        let (key, total) = (format!("customer-{}", person + 1), (quantity * cents) as f64 / 100.0);
        Sale {
            order: json!({
                "id": id, "customer": name, "country": country, "item": item, "quantity": quantity, "total": total,
            }),
            customer: format!(r#"{{"name":"{name}","country":"{country}","last_order":{id}}}"#),
            mail: json!({ "order": id, "to": (id % 25 != 0).then(|| format!("{key}@example.com")) }),
            key,
        }
    }
}

pub(super) const ORDERS: &str = "orders";
pub(super) const CUSTOMERS: &str = "customers";
pub(super) const MAIL: &str = "mail";
pub(super) const DEAD_LETTERS: &str = "dlq.mail";
pub(super) const ORDER_SCHEMA: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "customer", "type": "string"},
    {"name": "country", "type": "string"},
    {"name": "item", "type": "string"},
    {"name": "quantity", "type": "int"},
    {"name": "total", "type": "double"}
]}"#;
const PEOPLE: [(&str, &str); 12] = [
    ("Ana Müller", "DE"),
    ("Ben Carter", "US"),
    ("Chloé Martin", "FR"),
    ("Diego Núñez", "MX"),
    ("Emi Sato", "JP"),
    ("Femi Okafor", "NG"),
    ("Greta Lind", "SE"),
    ("Hugo Weber", "DE"),
    ("Isha Rao", "IN"),
    ("João Costa", "BR"),
    ("Kate Brown", "US"),
    ("Luca Rossi", "IT"),
];
/// With their prices in cents.
const ITEMS: [(&str, usize); 6] =
    [("kettle", 2_990), ("mug", 850), ("teapot", 4_200), ("grinder", 11_900), ("scale", 2_450), ("tea", 675)];
