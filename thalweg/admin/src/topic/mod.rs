//! Topics.

pub mod change;
pub mod deleted;
pub mod describe;
pub mod erase;
pub(crate) mod holds;
pub mod list;
pub mod losses;
pub mod min_isr;
pub mod partitioner;
pub mod policies;
pub mod protection;
pub mod retention;
pub mod tiers;
pub mod trim;
pub mod undelete;

use std::collections::BTreeSet;

use thalweg_client::{Client, TopicInfo};

use crate::failure::Failure;

/// These topics as they are now, each once and in the given order.
///
/// # Errors
/// Names each that does not exist.
pub async fn existing(client: &Client, names: &[String]) -> Result<Vec<TopicInfo>, Failure> {
    let mut found = client.fetch_topics(names.to_vec(), false).await?;
    Failure::all(names.iter().filter_map(|name| found.remove(name)))
}

/// Keeps the order. A broker refuses a topic that one request names twice.
pub fn remove_repeated(names: &mut Vec<String>) {
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
}
