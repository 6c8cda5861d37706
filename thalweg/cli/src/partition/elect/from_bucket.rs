//! Brings back a tiered partition whose replicas are all down: moves it to live brokers, and elects one of the empty replicas.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use thalweg_admin::failure::Failure;
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::{PlacedBroker, PlacementReport};
use thalweg_common::format::list;
use thalweg_inspect::Question;
use thalweg_inspect::tiering::PartitionTier;
use thalweg_model::{NodeId, TopicPartition};

use crate::partition::offset_range;
use crate::shared::output::{note, print_line};

pub(super) struct Revival {
    pub tp: TopicPartition,
    log_start_offset: i64,
    uploaded_end_offset: i64,
    down: Vec<i32>,
    /// Invariant: not empty; the first one leads.
    live: Vec<i32>,
    min_isr: usize,
}

/// Leaves out the partitions without uploads, and those that no broker can take.
pub(super) async fn plan(
    admin: &Admin,
    partitions: &[TopicPartition],
    leader: Option<i32>,
) -> Result<Vec<Revival>, Failure> {
    let cluster = admin.cluster().await?;
    let Some(asked) = cluster.brokers.keys().next().filter(|_| !partitions.is_empty()) else { return Ok(Vec::new()) };
    let report = admin.placement().await?;
    let topics = BTreeMap::from_iter(report.topics.iter().map(|topic| (topic.name.as_str(), topic)));
    let names = BTreeSet::from_iter(partitions.iter().map(|tp| tp.topic.as_str()));
    let names = Vec::from_iter(names.into_iter().filter(|name| topics.contains_key(name)).map(str::to_owned));
    let what = format!("broker {asked}");
    let tiers = Failure::all(admin.inspect_each::<Vec<PartitionTier>>(*asked, Question::Tiers, &names, &what).await)?;
    let tiers = BTreeMap::from_iter(names.into_iter().zip(tiers));
    let (mut counts, mut revivals) = (BTreeMap::new(), Vec::new());
    for id in report.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.replicas) {
        *counts.entry(*id).or_default() += 1;
    }
    for tp in partitions {
        let Some(topic) = topics.get(tp.topic.as_str()) else { continue };
        let Some(placed) = topic.partitions.get(tp.partition.0.unsigned_abs() as usize) else { continue };
        let Some(tier) = tiers[&topic.name].iter().find(|tier| tier.partition == tp.partition.0) else { continue };
        let Some(uploaded_end_offset) = tier.uploaded_end_offset else { continue };
        let down = Vec::from_iter(placed.replicas.iter().copied().filter(|id| !placed.adding.contains(id)));
        let live = choose(&report, &placed.replicas, down.len(), leader, &mut counts);
        if live.first().is_some_and(|first| leader.is_none_or(|leader| leader == *first)) {
            let min_isr = topic.min_isr_of(down.len());
            let log_start_offset = tier.log_start_offset;
            revivals.push(Revival { tp: tp.clone(), log_start_offset, uploaded_end_offset, down, live, min_isr });
        }
    }
    Ok(revivals)
}

/// Up to `count` brokers other than `old`: first `leader`, then those in other racks with the fewest replicas.
fn choose(
    report: &PlacementReport,
    old: &[i32],
    count: usize,
    leader: Option<i32>,
    counts: &mut BTreeMap<i32, usize>,
) -> Vec<i32> {
    let is_open = |one: &&PlacedBroker| {
        !(one.is_fenced || one.is_stopping || one.is_cordoned || one.is_draining || old.contains(&one.id))
    };
    let mut chosen: Vec<&PlacedBroker> = Vec::new();
    for _ in 0..count {
        let left = report.brokers.iter().filter(is_open).filter(|one| chosen.iter().all(|other| other.id != one.id));
        let best = left.min_by_key(|one| {
            (
                leader != Some(one.id),
                chosen.iter().filter(|other| other.rack == one.rack).count(),
                counts.get(&one.id).copied(),
            )
        });
        chosen.extend(best.inspect(|best| *counts.entry(best.id).or_default() += 1));
    }
    chosen.iter().map(|one| one.id).collect()
}

/// A result for each revival. If an old replica returns in between, it leads, the election is refused, and the move copies its
/// records.
pub(super) async fn carry_out(admin: &Admin, revivals: &[Revival]) -> Vec<Result<(), Failure>> {
    if revivals.is_empty() {
        return Vec::new();
    }
    let moves =
        BTreeMap::from_iter(revivals.iter().map(|one| (one.tp.clone(), Some(one.replicas().map(NodeId).collect()))));
    let mut moved = match admin.reassign(&moves).await {
        Ok(moved) => moved,
        Err(error) => return vec![Err(error.into())],
    };
    let (mut results, mut leaders) = (Vec::new(), Vec::new());
    for Revival { tp, live, .. } in revivals {
        match moved.remove(tp) {
            Some(Err(error)) => results.push(Err(Failure::from(error).at(&tp.to_string()))),
            Some(Ok(())) | None => leaders.push((NodeId(live[0]), tp)),
        }
    }
    let elected = admin.elect_replicas_unclean(&leaders).await;
    for ((leader, tp), result) in leaders.into_iter().zip(elected) {
        if result.is_ok() {
            note(&format!("{tp} is led by broker {leader}; it serves once it has read the bucket"));
        }
        results.push(result.map_err(|error| Failure::from(error).at(&tp.to_string())));
    }
    results
}

impl Revival {
    /// Old brokers stay where there are too few live ones, which keeps the replication factor.
    fn replicas(&self) -> impl Iterator<Item = i32> {
        self.live.iter().chain(&self.down).copied().take(self.down.len())
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "topic": self.tp.topic.as_str(),
            "partition": self.tp.partition.0,
            "leader": self.live[0],
            "log_end_offset": self.uploaded_end_offset,
            "lost": [],
            "down": self.down,
            "from_bucket": true,
            "replicas": Vec::from_iter(self.replicas()),
        })
    }

    pub(super) fn print(&self) -> Result<(), Failure> {
        let (tp, end) = (&self.tp, self.uploaded_end_offset);
        print_line(&format!(
            "{tp}: restore from the bucket onto brokers {}, and elect broker {}\n\
             Uploaded offsets: {}. Consumers skip those whose objects the bucket has lost; health names them afterwards.\n\
             Any record that was acknowledged from offset {end} on is lost, and transactions without a marker below it are aborted.\n\
             New records take those offsets: move groups that have committed beyond them back; see `thalweg group seek --help`.\n\
             Replicas that are down: {}. If one can be started, do that instead: afterwards it deletes the lost records.",
            list(self.replicas()),
            self.live[0],
            offset_range(self.log_start_offset, end),
            list(&self.down),
        ))?;
        if self.live.len() < self.min_isr {
            print_line(&format!(
                "Too few brokers run for acks=all: replace the others, or run `thalweg topic alter {} --set min.insync.replicas={}`.",
                tp.topic,
                self.live.len()
            ))?;
        }
        print_line("")
    }
}
