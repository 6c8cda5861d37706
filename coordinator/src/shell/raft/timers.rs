//! Triggers Raft's heartbeats and elections.
//!
//! openraft starts an election only after a lease and an election timeout, which would double the failover time. It also has one
//! value for the interval of heartbeats and for their deadline. So openraft is configured with the deadlines, and the timers run here.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::type_config::alias::InstantOf;
use openraft::{Instant as _, RaftState};
use thalweg_model::growing_timeout::GrowingTimeout;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::identity::Identity;
use super::proposer::{Raft, is_acknowledged_within, may_be_asked};
use super::types::TypeConfig;
use crate::timing::{RaftTiming, Silence, TimerReset};

/// openraft's configuration with the fields set that [`run`] depends on.
pub(crate) fn raft_config(timing: RaftTiming) -> openraft::Config {
    let timeout_ms = u64::try_from(timing.election_timeout().as_millis()).expect("RaftTiming bounds it");
    openraft::Config {
        // When an unanswered heartbeat is sent again. The copy still arrives within the election timeout.
        heartbeat_interval: timeout_ms * 7 / 10,
        // The deadline of a pre-vote. openraft requires it to be below the maximum.
        election_timeout_min: timeout_ms - 1,
        // How long a follower refuses to vote after a request from its leader, and how long its answer lets the leader append.
        election_timeout_max: timeout_ms,
        enable_heartbeat: false,
        enable_elect: false,
        ..openraft::Config::default()
    }
}

/// The [`RaftTiming::election_timeout`] that `raft` was configured with.
pub(crate) fn election_timeout(raft: &Raft) -> Duration {
    Duration::from_millis(raft.config().election_timeout_max)
}

/// Reads Raft's state after all earlier requests were handled. `None` if Raft has stopped.
///
/// Unlike `Raft::with_raft_state`, this can be cancelled without an error in the log.
pub(crate) async fn read_state<T: Send + 'static>(
    raft: &Raft,
    read: impl FnOnce(&RaftState<TypeConfig>) -> T + Send + 'static,
) -> Option<T> {
    if !may_be_asked(raft) {
        return None;
    }
    let (sender, receiver) = oneshot::channel();
    raft.external_request(move |state| drop(sender.send(read(state)))).await.ok()?;
    receiver.await.ok()
}

/// Resolves once Raft has handled no request for several election timeouts, unless this node is the sole voter.
///
/// Raft blocks while it saves a vote to a disk that is full or hangs. Its metrics then still show the role that it had before,
/// although another node leads.
pub(crate) async fn blocked(raft: &Raft) {
    let interval = election_timeout(raft);
    loop {
        sleep(interval).await;
        let has_other_voters = raft.server_metrics().borrow_watched().membership_config.voter_ids().count() > 1;
        if has_other_voters && tokio::time::timeout(2 * interval, read_state(raft, |_| ())).await.is_err() {
            return;
        }
    }
}

/// Resolves once no majority has answered this leader for an election timeout. That time doubles whenever one does answer.
pub(crate) async fn majority_silent(raft: &Raft) {
    let acknowledged = || raft.data_metrics().borrow_watched().last_quorum_acked;
    let usual = election_timeout(raft);
    for late_count in 0..u64::MAX {
        let (before, mut silence) = (acknowledged(), Silence::default());
        let limit = GrowingTimeout::after_failures(late_count).of(usual);
        while let Some(pause) = silence.next_pause(limit, usual) {
            sleep(pause).await;
            silence.waited(pause);
        }
        if acknowledged() == before {
            return;
        }
    }
}

/// Runs until Raft stops.
pub(crate) async fn run(raft: Raft, me: Arc<Identity>, timing: RaftTiming) {
    let now = Instant::now();
    let mut election = ElectionTimer {
        timing,
        attempted_at: now,
        checked_at: now,
        silence: Silence::default(),
        jitter: rand::random(),
    };
    let mut metrics = raft.server_metrics();
    while may_be_asked(&raft) {
        let (is_leader, may_campaign, is_sole_voter, has_peers) = {
            let now = metrics.borrow_watched();
            let membership = &now.membership_config;
            let may_campaign = me.may_campaign(membership.membership());
            (
                now.state.is_leader(),
                may_campaign,
                membership.voter_ids().eq([me.node_id]),
                membership.nodes().count() > 1,
            )
        };
        // openraft elects a sole voter without a timeout, and a leader whose transfer has failed. A transfer stops the heartbeats.
        // openraft would give it up after one election timeout, which is too early for slow disks.
        let may_give_up = is_leader && !is_acknowledged_within(&raft, timing.election_timeout() * TRANSFER_TIMEOUTS);
        raft.runtime_config().elect(may_campaign && (is_sole_voter || may_give_up));
        let pause = if is_leader && has_peers {
            heartbeat_if_due(&raft, me.node_id, timing).await
        } else if !may_campaign {
            Some(timing.heartbeat_interval())
        } else if is_sole_voter {
            Some(timing.election_timeout())
        } else {
            election.check(&raft).await
        };
        let Some(pause) = pause else { return };
        tokio::select! {
            biased;
            changed = metrics.changed() => if changed.is_err() { return },
            () = sleep(pause) => {}
        }
    }
}

/// Returns the time until the next check, or `None` if Raft has stopped.
async fn heartbeat_if_due(raft: &Raft, node_id: u64, timing: RaftTiming) -> Option<Duration> {
    let delay = {
        let metrics = raft.data_metrics();
        let now = metrics.borrow_watched();
        let others = now.heartbeat.iter().flatten().filter(|(id, _)| **id != node_id);
        timing.heartbeat_delay(others.map(|(_, sent_at)| sent_at.map(|at| at.elapsed())))
    };
    match delay {
        Some(delay) => Some(delay),
        None => raft.trigger().heartbeat().await.ok().map(|()| timing.heartbeat_interval()),
    }
}

/// How long a transfer of the lead may take, in election timeouts: the new leader is known after four syncs and two round trips.
pub(crate) const TRANSFER_TIMEOUTS: u32 = 3;

type Instant = InstantOf<TypeConfig>;

struct ElectionTimer {
    timing: RaftTiming,
    attempted_at: Instant,
    checked_at: Instant,
    silence: Silence,
    /// From 0 to 1, drawn again after each attempt.
    jitter: f64,
}

impl ElectionTimer {
    /// Starts an election if one is due. Returns the time until the next check, or `None` if Raft has stopped.
    async fn check(&mut self, raft: &Raft) -> Option<Duration> {
        let (voted_at, has_leader, failed_count) = read_state(raft, |state| {
            // Every leader appends an entry, so the terms between the last entry and the vote had none.
            let led_term = state.log_ids.last().map_or(0, |id| id.leader_id.term);
            let failed_count = state.vote_ref().leader_id.term.saturating_sub(led_term).saturating_sub(1);
            (state.vote_last_modified(), state.vote_ref().committed, failed_count)
        })
        .await?;
        let (reset, since) = match voted_at.filter(|at| *at > self.attempted_at) {
            Some(at) if has_leader => (TimerReset::Leader, at),
            Some(at) => (TimerReset::Vote { failed_count }, at),
            None => (TimerReset::Attempt, self.attempted_at),
        };

        self.silence.waited(std::mem::replace(&mut self.checked_at, Instant::now()).elapsed());
        self.silence.heard(since.elapsed());
        let delay = self.timing.election_delay(reset, self.jitter);
        let pause = self.silence.next_pause(delay, self.timing.election_timeout());
        if pause.is_none() {
            (self.attempted_at, self.jitter) = (Instant::now(), rand::random());
            // With a pre-vote, so that a node that was cut off does not depose a healthy leader. Learners ignore it.
            raft.trigger().elect(true).await.ok()?;
        }
        Some(pause.unwrap_or_default())
    }
}
