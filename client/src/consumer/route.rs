//! Which replica a consumer reads one partition from (KIP-392), without I/O.

use std::time::Duration;

use thalweg_model::{LeaderEpoch, MonoTime, NodeId};

/// ```text
/// any        --the leader names a follower-->               Follower
/// Follower   --idle or old, so the leader chooses again-->  Leader
/// Follower   --any error-->                                 LeaderOnly
/// LeaderOnly --the leader responds after the pause-->       Leader
/// ```
/// Only responses change the state, so a consumer that polls rarely still makes progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Leader,
    Follower {
        node: NodeId,
        leader_epoch: LeaderEpoch,
        chosen_at: MonoTime,
        read_at: MonoTime,
    },
    /// The fetch names no rack. Else the leader would return no records, and name the same follower again.
    LeaderOnly {
        until: MonoTime,
    },
}

/// The outcome of a fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RouteEvent {
    Redirected(NodeId, LeaderEpoch),
    Records,
    Empty,
    /// The follower responded with an error, usually because it is a moment behind.
    FollowerRefused,
    FollowerUnreachable,
}

impl Route {
    /// A leader's choice holds only in its epoch.
    pub(crate) fn follower(self, current_epoch: LeaderEpoch) -> Option<NodeId> {
        match self {
            Route::Follower { node, leader_epoch, .. } => (leader_epoch == current_epoch).then_some(node),
            Route::Leader | Route::LeaderOnly { .. } => None,
        }
    }

    pub(crate) fn hides_rack(self) -> bool {
        matches!(self, Route::LeaderOnly { .. })
    }

    pub(crate) fn after(self, event: RouteEvent, now: MonoTime) -> Route {
        match event {
            RouteEvent::Redirected(node, leader_epoch) => {
                Route::Follower { node, leader_epoch, chosen_at: now, read_at: now }
            }
            RouteEvent::Records => self.after_response(true, now),
            RouteEvent::Empty => self.after_response(false, now),
            RouteEvent::FollowerRefused => Route::LeaderOnly { until: now.plus(PAUSE_AFTER_REFUSAL) },
            RouteEvent::FollowerUnreachable => Route::LeaderOnly { until: now.plus(PAUSE_AFTER_SILENCE) },
        }
    }

    fn after_response(mut self, has_records: bool, now: MonoTime) -> Route {
        let is_over = match &mut self {
            Route::Leader => false,
            Route::Follower { chosen_at, read_at, .. } => {
                if has_records {
                    *read_at = now;
                }
                now >= read_at.plus(IDLE_MAX) || now >= chosen_at.plus(AGE_MAX)
            }
            Route::LeaderOnly { until } => now >= *until,
        };
        if is_over { Route::Leader } else { self }
    }
}

/// A follower that is cut off from its leader looks like an idle partition.
const IDLE_MAX: Duration = Duration::from_secs(10);
const AGE_MAX: Duration = Duration::from_secs(60);
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(2);
/// Long, because each try can stall the partition until a timeout.
const PAUSE_AFTER_SILENCE: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use super::RouteEvent::{Empty, FollowerRefused, FollowerUnreachable, Records, Redirected};
    use super::*;

    /// After a redirection to broker 2 at second 0.
    fn after(events: &[(u64, RouteEvent)]) -> Route {
        let start = Route::Leader.after(Redirected(NodeId(2), LeaderEpoch(5)), MonoTime::ZERO);
        events
            .iter()
            .fold(start, |route, (at, event)| route.after(*event, MonoTime::ZERO.plus(Duration::from_secs(*at))))
    }

    #[test]
    fn the_leader_chooses_again_after_silence_age_or_an_election() {
        let reading = after(&[(30, Records), (39, Empty)]);
        assert_eq!([5, 6].map(|epoch| reading.follower(LeaderEpoch(epoch))), [Some(NodeId(2)), None]);
        assert_eq!(after(&[(30, Records), (40, Empty)]), Route::Leader);
        assert_eq!(after(&[(59, Records), (60, Records)]), Route::Leader);
    }

    #[test]
    fn the_leader_serves_for_a_while_after_a_follower_failed() {
        for (failure, pause) in [(FollowerRefused, 2), (FollowerUnreachable, 120)] {
            assert!(after(&[(0, failure), (pause - 1, Records)]).hides_rack());
            assert_eq!(after(&[(0, failure), (pause, Empty)]), Route::Leader);
        }
    }
}
