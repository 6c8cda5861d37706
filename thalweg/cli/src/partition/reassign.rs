//! `thalweg partition move`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use thalweg_admin::broker::obstacles::first_names;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::{Selection, existing};
use thalweg_client::ClientError;
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::PlacementReport;
use thalweg_model::{NodeId, TopicPartition};

use super::POLL_INTERVAL;
use crate::shared::connection::Connection;
use crate::shared::outage::read_with_retries;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct Move {
    /// `topic` or `topic:0,3`
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    selections: Vec<Selection>,
    /// The new replicas; the first is the preferred leader
    #[arg(long, value_delimiter = ',', value_name = "BROKERS", required_unless_present = "cancel")]
    to: Vec<i32>,
    /// Cancel the moves in progress and restore the original replicas
    #[arg(long, conflicts_with = "to")]
    cancel: bool,
    /// Return as soon as the moves have started
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Move {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let target = (!self.cancel).then(|| self.to.iter().copied().map(NodeId).collect::<Vec<_>>());
        let mut wanted = BTreeMap::new();
        let moving = admin.reassignments().await?;
        for tp in existing(&admin, &self.selections).await? {
            if target.is_some() || moving.contains_key(&tp) {
                wanted.insert(tp, target.clone());
            }
        }
        if wanted.is_empty() {
            return Err(Failure::failed("none of these partitions is being moved"));
        }
        if self.cancel && admin.placement().await.is_ok_and(|report| report.plan.is_some()) {
            note("a plan is running, and starts its own moves again; `thalweg rebalance cancel` ends it");
        }

        let (names, mut ids) = (self.selections.iter().map(|one| one.topic.clone()).collect(), BTreeMap::new());
        let topics = admin.client().fetch_topics(names, false).await?;
        for (name, topic) in &topics {
            ids.insert(name.as_str(), topic.as_ref().map_err(ClientError::clone)?.id.to_base64());
        }

        let mut refused = None;
        let mut begun = Vec::new();
        for (tp, result) in admin.reassign(&wanted).await? {
            match result {
                Ok(()) => begun.push(tp),
                // The last one is printed as the command's final error.
                Err(error) => refused.replace(error).iter().for_each(|earlier| note(&earlier.to_string())),
            }
        }
        if !self.no_wait {
            until_settled(&admin, begun, &ids, &self.to).await?;
        }
        match refused {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }
}

/// Returns once none of these is being moved. Stopped, it changes nothing: moves go on by themselves.
/// `ids` are those of the topics when the moves began.
///
/// # Errors
/// A partition has ended up on other brokers than `to`, which is empty for a cancellation.
async fn until_settled(
    admin: &Admin,
    mut left: Vec<TopicPartition>,
    ids: &BTreeMap<&str, String>,
    to: &[i32],
) -> Result<(), Failure> {
    let mut missed = Vec::new();
    while !left.is_empty() {
        let moving = read_with_retries(|| admin.reassignments()).await.map_err(wait_failure)?;
        let ended: Vec<_> = left.extract_if(.., |tp| !moving.contains_key(tp)).collect();

        // A lagging broker does not list a new move either. Kafka lists them at its controller.
        let report = if ended.is_empty() { None } else { current_placement(admin).await? };
        let topics = report.as_ref().map(|report| {
            let same = report.topics.iter().filter(|topic| ids.get(topic.name.as_str()) == Some(&topic.id));
            BTreeMap::from_iter(same.map(|topic| (topic.name.as_str(), &topic.partitions)))
        });
        for tp in ended {
            let placed = topics.as_ref().and_then(|topics| topics.get(tp.topic.as_str())?.get(tp.partition.0 as usize));
            let has_arrived = placed.is_some_and(|one| BTreeSet::from_iter(&one.replicas) == BTreeSet::from_iter(to));
            if placed.is_some_and(|one| !one.adding.is_empty() || !one.removing.is_empty()) {
                left.push(tp);
            } else if to.is_empty() {
                note(&format!("{tp} is no longer being moved"));
            } else if has_arrived || report.is_none() {
                note(&format!("{tp} has finished moving"));
            } else if placed.is_none() {
                note(&format!("{tp} was deleted meanwhile, and is skipped"));
            } else {
                missed.push(tp.to_string());
            }
        }

        if !left.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    if missed.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "{} move(s) were not made, because they were cancelled or replaced: {}; see `thalweg partition list`",
        missed.len(),
        first_names(&missed)
    )))
}

/// `None` from Kafka.
async fn current_placement(admin: &Admin) -> Result<Option<PlacementReport>, Failure> {
    match read_with_retries(|| thalweg_calls::confirmed_placement(admin, |_| true)).await {
        Err(ClientError::UnsupportedApi { .. }) => Ok(None),
        result => result.map(Some).map_err(wait_failure),
    }
}

fn wait_failure(error: ClientError) -> Failure {
    Failure::from(error).at("the moves continue without this command")
}
