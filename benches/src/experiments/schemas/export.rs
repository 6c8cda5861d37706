//! `thalweg export` of Avro records, with and without typed columns.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use rand::RngExt;
use serde_json::{Value, json};
use thalweg_model::Durability;

use super::http::Http;
use crate::experiments::{Bench, Node};
use crate::load::{Batch, ProduceLoad, Target, Topic, Wanted, produce};
use crate::stats::{Series, mb_per_s};

pub struct Exports {
    pub decoded: Series,
    pub raw: Series,
    pub method: String,
}

pub fn measure(bench: &Bench, node: &Node, target: &Target, registry: SocketAddr, folder: &Path) -> Result<Exports> {
    let id = Http::connect(registry)?.register("orders-value", &order_schema())?;
    let batch = || Batch::from_values(std::iter::repeat_with(|| order(id)), 1_000_000);
    let wanted = Wanted { partition_count: PARTITION_COUNT, ..Wanted::single(Durability::Replicated) };
    let first = batch()?;
    let topic = Topic::create(target, "orders", wanted, &first)?;
    let mut bytes = first.value_bytes * u64::from(PARTITION_COUNT.unsigned_abs());
    for _ in 1..if bench.quick { 8 } else { 64 } {
        bytes += produce(target, &topic, &ProduceLoad::one_request_each(&batch()?, PARTITION_COUNT))?.bytes;
    }

    let (url, mut group) = (format!("http://{registry}"), 0);
    let sides: [&[&str]; 2] = [&["--decode", "--schema-registry", &url], &[]];
    let rates = bench.turns(usize::try_from(bytes)?, &sides, |flags| {
        group += 1;
        let files = tempfile::tempdir_in(folder)?;
        let mut command = Command::new(&node.binary);
        command.args(["export", "orders", "-b", &target.address.to_string(), "-G", &format!("export-{group}")]);
        let began = Instant::now();
        let output = command.arg("--dir").arg(files.path()).args(*flags).output()?;
        ensure!(output.status.success(), "the export failed: {}", String::from_utf8_lossy(&output.stderr));
        Ok(mb_per_s(bytes, began.elapsed().as_secs_f64()))
    })?;
    let method = format!(
        "The export writes {} MB of orders from {PARTITION_COUNT} partitions to Parquet; an order has about {} bytes, \
         eight fields and a list of three items.",
        bytes / 1_000_000,
        first.value_bytes / first.record_count / 10 * 10
    );
    Ok(Exports { decoded: rates[0].iter().copied().collect(), raw: rates[1].iter().copied().collect(), method })
}

fn order_schema() -> Value {
    let field = |name: &str, kind: Value| json!({"name": name, "type": kind});
    let item = [field("product", json!("string")), field("quantity", json!("int")), field("price", json!("double"))];
    json!({"type": "record", "name": "Order", "fields": [
        field("id", json!("long")),
        field("placed_at", json!({"type": "long", "logicalType": "timestamp-millis"})),
        field("customer", json!("string")),
        field("status", json!({"type": "enum", "name": "Status", "symbols": ["OPEN", "PAID", "SHIPPED"]})),
        field("total", json!("double")),
        field("is_gift", json!("boolean")),
        field("address", json!("string")),
        field("note", json!(["null", "string"])),
        field("items", json!({"type": "array", "items": {"type": "record", "name": "Item", "fields": item}})),
    ]})
}

/// A random record of [`order_schema`], after the header with its id.
fn order(schema_id: i32) -> Vec<u8> {
    let (mut random, mut record) = (rand::rng(), Avro([&[0], &schema_id.to_be_bytes()[..]].concat()));
    record.long(random.random_range(0..1 << 40));
    record.long(1_790_000_000_000 + random.random_range(0..86_400_000));
    record.string(&format!("customer-{}@example.com", random.random_range(0..1_000_000)));
    record.long(random.random_range(0..3));
    record.double(f64::from(random.random_range(0..100_000)) / 100.0);
    record.0.push(random.random_range(0..2));
    let (house, street, town) =
        (random.random_range(1..200), random.random_range(0..9_999), random.random_range(0..999));
    record.string(&format!("{house} Street {street}, Town {town}, Example County"));
    record.long(1);
    record.string(&format!("Leave the parcel at the back door; tracking {:032x}", random.random::<u128>()));
    record.long(3);
    for _ in 0..3 {
        record.string(&format!("product-{}", random.random_range(0..10_000)));
        record.long(random.random_range(1..10));
        record.double(f64::from(random.random_range(0..10_000)) / 100.0);
    }
    record.long(0);
    record.0
}

/// Avro's binary encoding.
struct Avro(Vec<u8>);

impl Avro {
    /// For numbers that are not negative.
    fn long(&mut self, number: u64) {
        let mut rest = number << 1;
        while rest >= 0x80 {
            self.0.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.0.push(rest as u8);
    }

    fn double(&mut self, number: f64) {
        self.0.extend(number.to_le_bytes());
    }

    fn string(&mut self, text: &str) {
        self.long(text.len() as u64);
        self.0.extend(text.as_bytes());
    }
}

const PARTITION_COUNT: i32 = 4;
