//! `thalweg partition elect --unclean`: shows what each live replica holds, and elects one at the cost of what it lacks.

mod from_bucket;
mod survey;

use std::collections::BTreeSet;

use clap::Args;
use serde_json::{Value, json};
use thalweg_admin::configs::why_untiered;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::{Selection, existing};
use thalweg_client::admin::{Admin, ConfigResource};
use thalweg_common::format::list;
use thalweg_inspect::replicas::ReplicaExtent;
use thalweg_model::{NodeId, TopicPartition};

use self::from_bucket::Revival;
use super::offset_range;
use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_line, print_value};

#[derive(Debug, Args)]
pub(crate) struct Elect {
    /// `topic` or `topic:0,3`; by default every partition without a leader. A tiered partition
    /// that is named and has no live replica comes back from the bucket
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    selections: Vec<Selection>,
    /// Accept that acknowledged records may be lost; for an election without loss, use transfer-leader
    #[arg(long, required = true)]
    unclean: bool,
    /// The replica to elect; by default the one that holds the most
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Show what would be lost, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

#[derive(Default)]
struct Plan {
    elections: Vec<Election>,
    /// The partitions that have no candidate.
    impossible: Vec<TopicPartition>,
    /// Those of them that have no live replica at all.
    without_replicas: Vec<TopicPartition>,
}

struct Election {
    tp: TopicPartition,
    candidates: Vec<(NodeId, ReplicaExtent)>,
    /// Replicas on a broker or a disk that is down.
    down: Vec<NodeId>,
    chosen: (NodeId, ReplicaExtent),
    is_tiered: bool,
}

impl Elect {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let Plan { elections, mut impossible, without_replicas } = self.plan(&admin).await?;
        let mut revivals = from_bucket::plan(&admin, &without_replicas, self.broker).await?;
        // Their brokers may only be restarting, so the operator must name them.
        if self.selections.is_empty() {
            for Revival { tp, .. } in revivals.drain(..) {
                note(&format!(
                    "to restore {tp} from the bucket, run `thalweg partition elect --unclean {}:{}`",
                    tp.topic, tp.partition
                ));
            }
        }
        impossible.retain(|tp| revivals.iter().all(|revival| revival.tp != *tp));
        let has_work = !elections.is_empty() || !revivals.is_empty();
        if self.output.format.is_data() {
            print_value(
                self.output.format,
                &elections.iter().map(Election::to_json).chain(revivals.iter().map(Revival::to_json)).collect(),
            )?;
        } else {
            elections.iter().try_for_each(Election::print)?;
            revivals.iter().try_for_each(Revival::print)?;
        }
        if !has_work && impossible.is_empty() {
            note("every selected partition has a leader; nothing was changed");
        } else if self.dry_run {
            note("nothing was changed: --dry-run");
        } else if has_work {
            self.confirm.ask()?;
            let mut results = elect(&admin, &elections).await;
            results.extend(from_bucket::carry_out(&admin, &revivals).await);
            Failure::all(results)?;
        }
        if impossible.is_empty() {
            return Ok(());
        }
        let place = self.broker.map_or(String::new(), |id| format!(" on broker {id}"));
        let message = format!(
            "no replica of {} is available{place}; `thalweg partition list --unhealthy` shows which brokers hold one",
            list(impossible)
        );
        if !self.dry_run {
            return Err(Failure::failed(message));
        }
        note(&message);
        Ok(())
    }

    async fn plan(&self, admin: &Admin) -> Result<Plan, Failure> {
        let selected = if self.selections.is_empty() { None } else { Some(existing(admin, &self.selections).await?) };
        let cluster = admin.cluster().await?;
        let mut leaderless = Vec::from_iter(super::partitions(&cluster)?);
        leaderless.retain(|(tp, partition)| {
            partition.leader.is_none() && selected.as_ref().is_none_or(|selected| selected.contains(tp))
        });
        let mut live = Vec::new();
        for (tp, partition) in &leaderless {
            live.extend(partition.replicas.iter().filter(|id| cluster.brokers.contains_key(id)).map(|id| (*id, tp)));
        }
        let mut extents = survey::extents(admin, &live).await?;
        let topics = BTreeSet::from_iter(live.iter().map(|(_, tp)| tp.topic.to_string()));
        let tiered = tiered_topics(admin, topics).await;

        let mut plan = Plan::default();
        for (tp, partition) in leaderless {
            let (mut candidates, mut down) = (Vec::new(), Vec::new());
            for node in &partition.replicas {
                match extents.remove(&(*node, tp.clone())) {
                    Some(extent) => candidates.push((*node, extent)),
                    None => down.push(*node),
                }
            }
            let chosen = match self.broker {
                Some(id) => candidates.iter().find(|(node, _)| node.0 == id),
                None => best(&candidates),
            };
            match chosen.cloned() {
                Some(chosen) => {
                    let is_tiered = tiered.contains(tp.topic.as_str());
                    plan.elections.push(Election { tp, candidates, down, chosen, is_tiered });
                }
                None => {
                    plan.without_replicas.extend(candidates.is_empty().then(|| tp.clone()));
                    plan.impossible.push(tp);
                }
            }
        }
        Ok(plan)
    }
}

/// They only change the wording, so an error must not stop an election.
async fn tiered_topics(admin: &Admin, topics: BTreeSet<String>) -> BTreeSet<String> {
    let resources = Vec::from_iter(topics.iter().cloned().map(ConfigResource::Topic));
    let configs = admin.describe_resources(&resources, false).await.unwrap_or_default();
    let tiered = topics.into_iter().zip(configs).filter(|(_, configs)| {
        configs.iter().flatten().any(|(entry, _)| {
            entry.name == "remote.storage.enable"
                && entry.value.as_deref() == Some("true")
                && why_untiered(entry).is_none()
        })
    });
    tiered.map(|(name, _)| name).collect()
}

async fn elect(admin: &Admin, elections: &[Election]) -> Vec<Result<(), Failure>> {
    let replicas = Vec::from_iter(elections.iter().map(|election| (election.chosen.0, &election.tp)));
    let results = admin.elect_replicas_unclean(&replicas).await;
    let results = elections.iter().zip(results).map(|(Election { tp, chosen: (node, extent), .. }, result)| {
        result.map_err(|error| Failure::from(error).at(&tp.to_string()))?;
        let salvage = if extent.damage.is_some() { "; it serves once it has rewritten the damaged files" } else { "" };
        note(&format!("{tp} is led by broker {node}{salvage}"));
        Ok(())
    });
    results.collect()
}

/// The intact replica with the newest records, unless a damaged one still has more records.
fn best(candidates: &[(NodeId, ReplicaExtent)]) -> Option<&(NodeId, ReplicaExtent)> {
    let (damaged, intact): (Vec<_>, Vec<_>) = candidates.iter().partition(|(_, extent)| extent.damage.is_some());
    let newest = intact.into_iter().max_by_key(|(_, extent)| (extent.last_epoch, extent.log_end_offset));
    let readable =
        |extent: &ReplicaExtent| extent.log_end_offset - extent.lost.iter().map(|(from, to)| to - from).sum::<i64>();
    damaged.into_iter().chain(newest).max_by_key(|(_, extent)| readable(extent))
}

impl Election {
    /// The chosen replica's unreadable offsets, and those that another live replica has or had beyond its end.
    fn lost(&self) -> Vec<(i64, i64)> {
        let chosen = &self.chosen.1;
        let furthest = self.candidates.iter().map(|(_, extent)| extent.log_end_offset).max().unwrap_or(0);
        let beyond = (furthest > chosen.log_end_offset).then_some((chosen.log_end_offset, furthest));
        chosen.lost.iter().copied().chain(beyond).collect()
    }

    fn to_json(&self) -> Value {
        json!({
            "topic": self.tp.topic.as_str(),
            "partition": self.tp.partition.0,
            "leader": self.chosen.0.0,
            "log_end_offset": self.chosen.1.log_end_offset,
            "lost": self.lost().iter().map(|(from, to)| json!({"from": from, "to": to})).collect::<Vec<_>>(),
            "down": self.down.iter().map(|node| node.0).collect::<Vec<_>>(),
        })
    }

    fn print(&self) -> Result<(), Failure> {
        let ranges = |ranges: &[(i64, i64)]| list(ranges.iter().map(|(from, to)| offset_range(*from, *to)));
        print_line(&format!("{}: elect broker {}", self.tp, self.chosen.0))?;
        let mut table = Table::new(&["BROKER", "OFFSETS", "UNREADABLE", "STATE"]);
        for (node, extent) in &self.candidates {
            let state = extent.damage.clone().unwrap_or_else(|| "out of sync".to_owned());
            table.row(vec![
                node.to_string(),
                offset_range(extent.log_start_offset, extent.log_end_offset),
                ranges(&extent.lost),
                state,
            ]);
        }
        for node in &self.down {
            table.row(vec![node.to_string(), "?".to_owned(), "?".to_owned(), "down".to_owned()]);
        }
        table.print()?;
        let lost = self.lost();
        if !lost.is_empty() {
            print_line(&format!("Lost: offsets {}.", ranges(&lost)))?;
        }
        print_line(&format!(
            "Any record that was acknowledged from offset {} on is lost.",
            self.chosen.1.log_end_offset
        ))?;
        print_line(
            "New records take those offsets: move groups that have committed beyond them back; see `thalweg group seek --help`.",
        )?;
        if self.is_tiered {
            print_line(
                "The topic is tiered, and this does not count the bucket: uploaded offsets are never reused. Move no group \
                 back further than the end that `thalweg topic describe` shows after the election. Consumers skip the \
                 objects that the bucket has lost.",
            )?;
        }
        if !self.down.is_empty() {
            print_line("A replica that is down may be complete: if its broker can be started, do that instead.")?;
        }
        print_line("")
    }
}
