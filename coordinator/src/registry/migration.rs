//! Decides when a cluster with older data raises itself to [`SERVING_LEVEL_MIN`] (REPLICATION R4).
//!
//! The raise shuts older programs out, so it waits until every broker has registered with this one. A coordinator that is down is not
//! awaited: no client can depend on it once all brokers are new.

use thalweg_model::NodeId;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{BrokerLevels, BrokerRecord, Levels, RaiseLevel};
use thalweg_proto::{LEVEL_OF_SECURITY, SERVING_LEVEL_MIN};

use super::admission::{AccessReports, recovery_epoch};
use super::features::VERSION;
use super::state::State;

/// Why the cluster does not serve yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("the recovered metadata waits for the brokers' logs")]
    Recovery,
    #[error(
        "the cluster has older data, and serves once every broker has started with this version; start brokers {ids}. If they \
         cannot be started, run `thalweg cluster upgrade finalize --without-brokers {ids}`, with a gRPC address in --coordinators",
        ids = list(.0)
    )]
    Awaited(Vec<NodeId>),
    #[error(
        "the cluster has no ACLs, because its data is older than them or a recovery has lost them, so \
         allow.everyone.if.no.acl.found would admit every client; restart brokers {} without that setting",
        list(.0)
    )]
    WouldOpen(Vec<NodeId>),
}

/// The command that raises the level, also without the `excused` brokers. `reports` are those of the brokers' registrations.
pub(crate) fn command(state: &State, reports: &AccessReports, excused: &[i32]) -> Result<Kind, Obstacle> {
    if state.recovery().is_some_and(|recovery| recovery.pending) {
        return Err(Obstacle::Recovery);
    }
    let (mut awaited, mut opening) = (Vec::new(), Vec::new());
    for (id, broker) in state.brokers() {
        match reports.of_registration(broker).filter(|_| is_upgraded(broker.levels)) {
            Some(report) if report.access.is_some_and(|access| access.opens_without_acls) => opening.push(id),
            Some(_) => {}
            // A recovery has already gone on without it.
            None if broker.epoch < recovery_epoch(state) => {}
            None if excused.contains(&id.0) => {}
            None => awaited.push(id),
        }
    }
    if !opening.is_empty() && state.feature_level(VERSION) < LEVEL_OF_SECURITY {
        return Err(Obstacle::WouldOpen(opening));
    }
    if !awaited.is_empty() {
        return Err(Obstacle::Awaited(awaited));
    }

    let unknown = state.brokers().map(|(_, broker)| broker).filter(|broker| broker.levels.is_none());
    let raise = RaiseLevel { level: SERVING_LEVEL_MIN, brokers: unknown.map(vouched).collect(), files: None };
    let lacks_level = |levels: Levels| !levels.contains(SERVING_LEVEL_MIN);
    Ok(match state.brokers().any(|(_, broker)| broker.levels.is_some_and(lacks_level)) {
        true => Kind::ForceLevel(raise),
        false => Kind::RaiseLevel(raise),
    })
}

/// Whether a node with these levels is newer than the previous release, which still serves below [`SERVING_LEVEL_MIN`].
pub fn is_upgraded(levels: Option<Levels>) -> bool {
    levels.is_some_and(|levels| levels.max > SERVING_LEVEL_MIN)
}

/// A broker that returns with an older program is refused at its registration.
fn vouched(broker: &BrokerRecord) -> BrokerLevels {
    BrokerLevels { broker_id: broker.id, broker_epoch: broker.epoch, levels: Some(Levels::ours()) }
}

fn list(ids: &[NodeId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::{BrokerAccess, FeatureRecord, Record, RecoveryRecord, record};

    use super::*;
    use crate::registry::admission::AccessReport;

    /// Broker 1 has registered with this program. Broker 2 has `epoch` and `max`, and has not.
    fn decide(level: u32, opens: bool, (epoch, max): (i64, Option<u32>), excused: &[i32]) -> Result<Kind, Obstacle> {
        let mut state = State::default();
        let levels = max.map(|max| Levels { min: 1, max });
        for kind in [
            record::Kind::Feature(FeatureRecord { name: VERSION.to_owned(), level }),
            record::Kind::Recovery(RecoveryRecord { index: 5, ..Default::default() }),
            record::Kind::Broker(BrokerRecord { id: 1, epoch: 9, levels: Some(Levels::ours()), ..Default::default() }),
            record::Kind::Broker(BrokerRecord { id: 2, epoch, levels, ..Default::default() }),
        ] {
            state.replay_record(&Record { kind: Some(kind) }).unwrap();
        }
        let mut reports = AccessReports::default();
        let access = Some(BrokerAccess { opens_without_acls: opens, ..Default::default() });
        reports.record(NodeId(1), AccessReport { epoch: 9, access });
        // As its report of logs to the recovery leaves it.
        reports.record(NodeId(2), AccessReport { epoch: 5, access: None });
        command(&state, &reports, excused)
    }

    #[test]
    fn a_broker_is_awaited_until_it_registers_here_or_is_excused() {
        for second in [(7, Some(15)), (7, Some(16)), (7, Some(17)), (5, None)] {
            assert_eq!(decide(15, false, second, &[3]), Err(Obstacle::Awaited(vec![NodeId(2)])), "{second:?}");
            assert!(decide(15, false, second, &[2]).is_ok(), "{second:?}");
        }
        assert!(decide(15, false, (0, None), &[]).is_ok(), "the recovery went on without it");
    }

    #[test]
    fn the_raise_is_forced_only_past_a_broker_that_lacks_the_level() {
        assert!(matches!(decide(15, false, (7, Some(15)), &[2]), Ok(Kind::ForceLevel(_))));
        for second in [(7, Some(16)), (0, None)] {
            assert!(matches!(decide(15, false, second, &[2]), Ok(Kind::RaiseLevel(_))), "{second:?}");
        }
    }

    #[test]
    fn a_cluster_without_acls_stays_locked_while_a_broker_would_admit_everyone() {
        assert_eq!(decide(9, true, (0, None), &[1, 2]), Err(Obstacle::WouldOpen(vec![NodeId(1)])));
        assert!(decide(9, false, (0, None), &[]).is_ok() && decide(10, true, (0, None), &[]).is_ok());
    }
}
