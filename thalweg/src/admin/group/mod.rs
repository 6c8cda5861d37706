//! Classic, consumer, share and streams groups.

pub mod describe;
pub mod explain;
pub mod history;
pub mod intent;
pub mod lag;
pub mod problems;
pub mod progress;
pub mod queues;
pub mod seek;

use serde_json::{Value, json};
use thalweg_client::admin::GroupListing;

pub fn listing_json(group: &GroupListing) -> Value {
    json!({
        "group": group.group_id,
        "state": group.state,
        "type": group.kind,
        "protocol_type": group.protocol_type,
        "coordinator": group.coordinator.0,
    })
}
