//! The time that a Raft entry is stamped with (REPLICATION W4).

use thalweg_model::Timestamp;
use thalweg_model::clock::TimeBounds;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{Command, restorable_change, transaction_command};

/// An entry has one time, so all its commands have the same variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryTime {
    /// For commands that date something.
    Latest,
    /// For commands that remove or refuse something for its age.
    Earliest,
    /// For a new token, whose lifetime a fast clock must not lengthen. A new node knows no earliest time, and a token
    /// that was dated 0 would expire at its first comparison of clocks.
    EarliestIfKnown,
}

impl EntryTime {
    pub(super) fn of(command: Option<&Command>) -> EntryTime {
        let Some(kind) = command.and_then(|command| command.kind.as_ref()) else { return EntryTime::Latest };
        let expires = match kind {
            Kind::CreateToken(_) => return EntryTime::EarliestIfKnown,
            Kind::ExpireOffsets(_)
            | Kind::ExpireUnsubscribed(_)
            | Kind::ExpireShareGroups(_)
            | Kind::MarkDormant(_)
            | Kind::AdmitNode(_) => true,
            Kind::Transaction(command) => matches!(command.action, Some(transaction_command::Action::Expire(_))),
            Kind::ChangeRestorable(change) => matches!(change.kind, Some(restorable_change::Kind::Expire(_))),
            Kind::InitCluster(_)
            | Kind::VerifyHash(_)
            | Kind::RegisterBroker(_)
            | Kind::FenceBroker(_)
            | Kind::UnfenceBroker(_)
            | Kind::BeginShutdown(_)
            | Kind::CreateTopics(_)
            | Kind::DeleteTopics(_)
            | Kind::CreatePartitions(_)
            | Kind::AlterConfigs(_)
            | Kind::AllocateProducerIds(_)
            | Kind::SaveGeneration(_)
            | Kind::SaveAssignment(_)
            | Kind::CommitOffsets(_)
            | Kind::ConfirmCuts(_)
            | Kind::DeleteGroup(_)
            | Kind::DeleteOffsets(_)
            | Kind::ReplaceMember(_)
            | Kind::AlterIsr(_)
            | Kind::AdmitCoordinator(_)
            | Kind::ReadmitCoordinator(_)
            | Kind::AdoptLogs(_)
            | Kind::RetireCoordinator(_)
            | Kind::ElectLeaders(_)
            | Kind::TakeOffline(_)
            | Kind::ReportResources(_)
            | Kind::AlterReassignments(_)
            | Kind::StartPlan(_)
            | Kind::EndPlan(_)
            | Kind::MarkBroker(_)
            | Kind::MarkSlow(_)
            | Kind::UnregisterBroker(_)
            | Kind::ForceLevel(_)
            | Kind::RaiseLevel(_)
            | Kind::RevokeToken(_)
            | Kind::OfferCoordinator(_)
            | Kind::MarkSynced(_)
            | Kind::WithdrawReplicas(_)
            | Kind::ElectReplica(_)
            | Kind::Share(_)
            | Kind::ChangeConsumerGroup(_)
            | Kind::AlterSecurity(_)
            | Kind::RevokeCertificates(_)
            | Kind::StartAutomaticPlan(_)
            | Kind::ChangeStreamsGroup(_)
            | Kind::ChangePause(_)
            | Kind::StoreStarts(_)
            | Kind::ChangeLimit(_)
            | Kind::MarkLimit(_)
            | Kind::ReportDrained(_)
            | Kind::CommitHeads(_)
            | Kind::ClaimBucket(_)
            | Kind::ForgetTopics(_)
            | Kind::ChangeLink(_)
            | Kind::ChangeSchemas(_) => false,
        };
        if expires { EntryTime::Earliest } else { EntryTime::Latest }
    }

    pub(super) fn within(self, bounds: TimeBounds) -> Timestamp {
        match self {
            EntryTime::EarliestIfKnown if bounds.earliest == Timestamp(0) => bounds.latest,
            EntryTime::Earliest | EntryTime::EarliestIfKnown => bounds.earliest,
            EntryTime::Latest => bounds.latest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::features::command;

    #[test]
    fn a_new_node_dates_a_token_by_its_clock_and_expires_nothing() {
        let times = |kind| {
            let time = EntryTime::of(Some(&command(kind)));
            [0, 5].map(|earliest| {
                let mut bounds = TimeBounds::exact(Timestamp(9));
                bounds.earliest = Timestamp(earliest);
                time.within(bounds).0
            })
        };
        assert_eq!(times(Kind::CreateToken(Default::default())), [9, 5]);
        assert_eq!(times(Kind::ExpireOffsets(Default::default())), [0, 5]);
        assert_eq!(times(Kind::ExpireShareGroups(Default::default())), [0, 5]);
        assert_eq!(times(Kind::MarkDormant(Default::default())), [0, 5]);
        assert_eq!(times(Kind::CommitOffsets(Default::default())), [9, 9]);
    }
}
