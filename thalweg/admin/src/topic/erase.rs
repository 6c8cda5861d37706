//! Has every broker remove what a deletion or a compaction has left of records, and collects what remains.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use thalweg_client::Client;
use thalweg_inspect::erasure::{EraseOrder, EraseStep, Erased, Remainder};
use thalweg_model::NodeId;

use crate::Notes;
use crate::clients::{ClientQuery, Clients, Role};
use crate::failure::{Failure, is_denial};
use crate::figures::from_each;

#[derive(Debug, Default)]
pub struct Erasure {
    /// The names that the cluster knows as deleted.
    pub known: BTreeSet<String>,
    /// What this cluster still has.
    left: Notes,
    /// What other clusters may have.
    copies: Notes,
}

impl Erasure {
    /// Finds the links of these topics. It must precede their deletion.
    pub async fn begin(client: &Client, names: &[String]) -> Erasure {
        let (names, mut copies) = (BTreeSet::from_iter(names), BTreeSet::new());
        if let Some(node) = client.fetch_brokers().await.ok().and_then(|cluster| cluster.brokers.keys().next().copied())
        {
            let topics = thalweg_calls::topic_copies(&client.admin(), node).await.ok().flatten().unwrap_or_default();
            for (topic, (_, link)) in topics.into_iter().filter(|(topic, _)| names.contains(topic)) {
                copies.extend(
                    link.map(|link| {
                        format!("link {} has copied {topic} from its source; erase it there too", link.link)
                    }),
                );
            }
        }

        let readers =
            Clients::fetch(client, &ClientQuery::default()).await.map(|found| found.views).unwrap_or_default();
        for reader in readers.iter().filter(|one| one.role == Some(Role::Reader)) {
            let topic = reader.topic.as_ref().filter(|topic| names.contains(topic));
            if let Some((link, topic)) = reader.identity.client_id.strip_prefix(LINK_CLIENT_PREFIX).zip(topic) {
                let address = &reader.identity.address;
                copies
                    .insert(format!("link {link} has copied {topic} to the cluster at {address}; erase it there too"));
            }
        }
        Erasure { copies: Vec::from_iter(copies), ..Erasure::default() }
    }

    /// Erases all deleted topics with these names.
    ///
    /// # Errors
    /// The cluster does not respond, or the user may not delete one of them.
    pub async fn purge_deleted(&mut self, client: &Client, names: &[String]) -> Result<(), Failure> {
        let nodes = self.on_disks(client, EraseStep::DeletedFiles, names).await?;
        // The broker with the lowest id also backs up the metadata, which must come first.
        self.carry_out(client, &nodes[..nodes.len().min(1)], EraseStep::DeletedObjects, names).await.map(drop)
    }

    /// Erases the values that compaction has removed from these topics. `id` must be random.
    ///
    /// # Errors
    /// The cluster does not respond, or the user may not compact.
    pub async fn purge_compacted(&mut self, client: &Client, names: &[String], id: u64) -> Result<(), Failure> {
        let nodes = self.on_disks(client, EraseStep::CompactedFiles, names).await?;
        self.carry_out(client, &nodes, EraseStep::CompactedObjects { id }, names).await.map(drop)
    }

    /// # Errors
    /// Names what is left.
    pub fn check(&self) -> Result<(), Failure> {
        let heading = match (self.left.is_empty(), self.copies.is_empty()) {
            (true, true) => return Ok(()),
            (true, false) => "the records are erased from this cluster, but not from others:",
            (false, _) => "the erasure is not complete; repeat the command once this is resolved:",
        };
        let lines = [heading].into_iter().chain(self.left.iter().chain(&self.copies).map(String::as_str));
        Failure::all(lines.map(|line| Err::<(), _>(Failure::failed(line)))).map(drop)
    }

    /// Returns the brokers that have answered, in order.
    async fn on_disks(&mut self, client: &Client, step: EraseStep, names: &[String]) -> Result<Vec<NodeId>, Failure> {
        let live = Vec::from_iter(client.fetch_brokers().await?.brokers.keys().copied());
        let answers = self.carry_out(client, &live, step, names).await?;
        let registered = BTreeSet::from_iter(answers.iter().flat_map(|erased| &erased.brokers));
        let down = registered.into_iter().filter(|id| !live.contains(&NodeId(**id)));
        self.left.extend(down.map(|id| format!("broker {id} is down; start it, or remove it and wipe its disks")));
        Ok(live
            .into_iter()
            .zip(&answers)
            .filter(|(_, erased)| !erased.brokers.is_empty())
            .map(|(node, _)| node)
            .collect())
    }

    async fn carry_out(
        &mut self,
        client: &Client,
        nodes: &[NodeId],
        step: EraseStep,
        names: &[String],
    ) -> Result<Vec<Erased>, Failure> {
        let answers = try_join_all(nodes.iter().map(|node| until_done(client, *node, step, names))).await?;
        self.known.extend(answers.iter().flat_map(|erased| erased.known.clone()));
        let left = answers.iter().flat_map(|erased| &erased.left).map(|one| one.description.clone());
        self.left.extend(BTreeSet::from_iter(left));
        Ok(answers)
    }
}

/// Whether one of these topics has records in the bucket, as far as their leaders answer.
pub async fn has_backup(client: &Client, names: &[String]) -> bool {
    let (admin, cluster, mut notes) = (client.admin(), client.metadata(), Notes::new());
    let reports = from_each(&cluster, &mut notes, |node| thalweg_calls::topic_copies(&admin, node)).await;
    let mut reports = reports.unwrap_or_default().into_values().flatten();
    reports.any(|topics| names.iter().any(|name| topics.get(name).is_some_and(|(tiers, _)| !tiers.is_empty())))
}

/// Repeats the order for the topics with pending work. Gives up when nothing has changed for the client's timeout.
async fn until_done(client: &Client, node: NodeId, step: EraseStep, names: &[String]) -> Result<Erased, Failure> {
    let (mut all, mut open, mut pending) = (Erased::default(), names.to_vec(), Vec::new());
    let (mut changed_at, mut pause) = (Instant::now(), PAUSE_MIN);
    loop {
        let before = std::mem::take(&mut pending);
        for topics in batches(&open) {
            let Erased { brokers, known, left } = order(client, node, EraseOrder { step, topics }).await?;
            all.brokers = brokers;
            all.known.extend(known);
            for remainder in left {
                if remainder.is_pending { pending.push(remainder) } else { all.left.push(remainder) }
            }
        }

        if pending != before {
            changed_at = Instant::now();
        }
        if pending.is_empty() || changed_at.elapsed() >= client.config().request_timeout {
            all.left.extend(pending);
            return Ok(all);
        }
        if let Some(topics) = Option::<BTreeSet<String>>::from_iter(pending.iter().map(|one| one.topic.clone())) {
            open = Vec::from_iter(topics);
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

async fn order(client: &Client, node: NodeId, order: EraseOrder) -> Result<Erased, Failure> {
    let (description, is_pending) = match thalweg_calls::erase(&client.admin(), node, &order).await {
        Ok(Some(erased)) => return Ok(erased),
        Ok(None) => (format!("broker {node} is not Thalweg, or too old to erase"), false),
        Err(error) if error.code().is_some_and(is_denial) => return Err(error.into()),
        Err(error) if error.is_retriable() => {
            (format!("broker {node} does not respond, or reaches no coordinator"), true)
        }
        Err(error) => (format!("broker {node} has failed: {}", Failure::from(error).message()), false),
    };
    Ok(Erased { left: vec![Remainder { topic: None, description, is_pending }], ..Erased::default() })
}

/// Each fits into one request.
pub(super) fn batches(names: &[String]) -> impl Iterator<Item = Vec<String>> {
    let longest = names.iter().map(String::len).max().unwrap_or(0);
    names.chunks((BATCH_BYTES_MAX / (longest + r#""","#.len())).max(1)).map(<[String]>::to_vec)
}

const LINK_CLIENT_PREFIX: &str = "thalweg-link-";
const BATCH_BYTES_MAX: usize = 32_000;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
