//! Maintains the wanted number of voters while this node leads: promotes spares, replaces lost voters, and spreads the
//! votes over the racks.
//!
//! [`crate::planner::coordinators`] makes the decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::config_record::Resource;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::members::Members;
use crate::planner::coordinators::{Racks, Situation, Voter};
use crate::registry::configs::COORDINATORS;

pub(crate) struct Staffing {
    me: u64,
    members: Members,
    /// A voter that is silent for this long counts as permanently lost.
    gone_after_ms: u64,
}

impl Staffing {
    pub(crate) fn new(me: u64, members: Members, gone_after_ms: u64) -> Staffing {
        Staffing { me, members, gone_after_ms }
    }

    /// Never returns; dropped when the leadership ends.
    pub(crate) async fn run(&self) {
        let failures = Lasting::new();
        // Voters that do not answer, and since when.
        let mut silent: BTreeMap<u64, Instant> = BTreeMap::new();
        // Spares whose promotion failed. Others are tried first.
        let mut failed: BTreeSet<u64> = BTreeSet::new();
        let mut joint = None;
        loop {
            sleep(LOOK_INTERVAL).await;
            // The leader that began a change may be gone. A change that is still the same at the next check has
            // stalled.
            let unfinished = self.members.unfinished();
            if unfinished.is_some() {
                if unfinished == joint
                    && let Err(cause) = self.members.finish().await
                    && let Some(lasted_seconds) = failures.failed_for(LEADER_CHANGE)
                {
                    warn!(
                        reason = cause.to_string(),
                        lasted_seconds, "could not finish a change of who coordinates, trying again"
                    );
                }
                joint = unfinished;
                continue;
            }
            joint = None;
            let _turn = self.members.shared.turns.voters.lock().await;
            let mut situation = self.situation(&mut silent);
            self.note_replaced(&mut situation.voters).await;
            let (mut addresses, mut racks) = (BTreeMap::new(), Racks::new());
            let may_shrink = self.may_shrink();
            if may_shrink || !self.offered().is_empty() || situation.next(self.gone_after_ms).is_some() {
                let unheard = self.ask_voters(&mut racks).await;
                for voter in situation.voters.iter_mut().filter(|voter| unheard.contains(&voter.id)) {
                    voter.silent_ms = voter.silent_ms.max(1);
                }
            }
            if situation.needs_spares(self.gone_after_ms) || situation.crowded_voter(&racks).is_some() {
                addresses = self.spares(&mut racks).await;
                situation.spares = addresses.keys().copied().filter(|id| !failed.contains(id)).collect();
            }
            let smaller = situation.break_tie(&racks).filter(|_| may_shrink);
            let Some(change) = situation.next_in_racks(self.gone_after_ms, &racks).or(smaller) else {
                failed.clear();
                continue;
            };
            let spares = change.add.iter().map(|id| (*id, addresses.remove(id).unwrap_or_default())).collect();
            match self.members.replace(spares, &change.drop).await {
                Ok(()) => {
                    let lasted_seconds = failures.ended();
                    info!(%change, voters = situation.voters.len(), lasted_seconds, "changed who coordinates");
                }
                Err((id, cause)) => {
                    failed.extend(id);
                    let reason = cause.to_string();
                    if let Some(lasted_seconds) = failures.failed_as(&reason, std::time::Duration::ZERO) {
                        warn!(%change, reason, lasted_seconds, "could not change who coordinates, trying again");
                    }
                }
            }
        }
    }

    /// Whether the number of voters is even, and not on its way up. A cluster in which no node has ever been a spare has static
    /// membership, and grows one voter at a time.
    fn may_shrink(&self) -> bool {
        let membership = self.members.membership();
        let voter_count = membership.voter_ids().count();
        voter_count.is_multiple_of(2)
            && membership.nodes().count() == voter_count
            && self.members.shared.machine().state().coordinators().any(|node| !node.address.is_empty())
    }

    /// Without spare ones.
    fn situation(&self, silent: &mut BTreeMap<u64, Instant>) -> Situation {
        let wanted = {
            let machine = self.members.shared.machine();
            let set = machine.state().config(Resource::Broker, "");
            set.and_then(|set| set.get(COORDINATORS)).and_then(|text| text.parse().ok())
        };
        let now = Instant::now();
        let mut voters: Vec<Voter> = Vec::new();
        for id in self.members.membership().voter_ids() {
            // Each is called several times a second.
            if id == self.me || !self.members.network.is_failing(id) {
                silent.remove(&id);
            } else {
                silent.entry(id).or_insert(now);
            }
            let since = silent.get(&id).map_or(Duration::ZERO, |since| now.duration_since(*since));
            voters.push(Voter { id, silent_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX) });
        }
        voters.sort_by_key(|voter| voter.id);
        Situation { wanted, leader: self.me, voters, spares: Vec::new() }
    }

    /// A silent voter is gone at once if a spare responds at its address: that machine has joined again with a new disk.
    async fn note_replaced(&self, voters: &mut [Voter]) {
        let membership = self.members.membership();
        for voter in voters.iter_mut().filter(|voter| voter.silent_ms > 0) {
            let Some(node) = membership.get_node(&voter.id) else { continue };
            let is_shared = {
                let machine = self.members.shared.machine();
                machine.state().coordinators().any(|other| other.id != voter.id && other.address == node.address)
            };
            if is_shared && self.spares(&mut Racks::new()).await.values().any(|address| *address == node.address) {
                voter.silent_ms = u64::MAX;
            }
        }
    }

    /// Adds the voters' racks to `racks`, and returns the voters that do not answer.
    pub(super) async fn ask_voters(&self, racks: &mut Racks) -> BTreeSet<u64> {
        let membership = self.members.membership();
        let mut unheard: BTreeSet<u64> = membership.voter_ids().filter(|id| *id != self.me).collect_tree();
        let mut asked = Vec::new();
        for id in &unheard {
            if let Some(node) = membership.get_node(id).filter(|_| !self.members.network.is_failing(*id)) {
                asked.push((*id, node.identity.clone(), node.address.clone()));
            }
        }
        let answering = self.ask(asked, racks).await;
        unheard.retain(|id| !answering.contains_key(id));
        racks.extend(self.members.me.rack.get().map(|rack| (self.me, rack.clone())));
        unheard
    }

    /// The nodes without a vote that have offered themselves and now answer with the expected identity. Adds their
    /// racks to `racks`.
    pub(super) async fn spares(&self, racks: &mut Racks) -> BTreeMap<u64, String> {
        self.ask(self.offered(), racks).await
    }

    fn offered(&self) -> Vec<Listed> {
        let membership = self.members.membership();
        let machine = self.members.shared.machine();
        let known = machine.state().coordinators().filter(|node| !node.removed && !node.address.is_empty());
        let known = known.filter(|node| !membership.voter_ids().any(|id| id == node.id));
        known.map(|node| (node.id, node.identity.clone(), node.address.clone())).collect()
    }

    /// The addresses of the nodes that answer with the expected identity, and can work at the cluster's level.
    async fn ask(&self, nodes: Vec<Listed>, racks: &mut Racks) -> BTreeMap<u64, String> {
        let level = self.members.level();
        let asked = nodes.into_iter().map(|(id, identity, address)| async move {
            let who = self.members.network.identify(&address).await.ok()?;
            let fits = who.levels.is_some_and(|levels| levels.contains(level));
            (who.id == id && who.identity == identity && fits).then_some((id, address, who.rack))
        });
        let mut addresses = BTreeMap::new();
        for (id, address, rack) in futures_util::future::join_all(asked).await.into_iter().flatten() {
            addresses.insert(id, address);
            racks.extend(rack.map(|rack| (id, rack)));
        }
        addresses
    }
}

/// A coordinator's id, the identity of its data, and its address.
type Listed = (u64, bytes::Bytes, String);

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
