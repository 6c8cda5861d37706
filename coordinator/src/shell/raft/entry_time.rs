//! The time that a Raft entry is stamped with (REPLICATION W4).

use thalweg_model::Timestamp;
use thalweg_model::clock::TimeBounds;
use thalweg_proto::extension::ExtendedCommand;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{Command, transaction_command};

/// An entry has one time, so all its commands have the same variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryTime {
    /// For commands that date something.
    Latest,
    /// For commands that remove or refuse something for its age.
    Earliest,
    /// For a new token, whose life a fast clock must not lengthen. A new node knows no earliest time, and a token that was dated 0
    /// would expire at its first comparison of clocks.
    EarliestIfKnown,
}

impl EntryTime {
    pub fn of(command: Option<&Command>) -> EntryTime {
        let expires = match command.and_then(|command| command.kind.as_ref()) {
            Some(Kind::CreateToken(_)) => return EntryTime::EarliestIfKnown,
            Some(Kind::ExpireOffsets(_) | Kind::ExpireUnsubscribed(_) | Kind::AdmitNode(_)) => true,
            Some(Kind::Transaction(command)) => matches!(command.action, Some(transaction_command::Action::Expire(_))),
            Some(kind) => match ExtendedCommand::of(kind) {
                Some(ExtendedCommand::StartAutomaticPlan(_)) => false,
                Some(ExtendedCommand::ExpireShareGroups(_)) => true,
                Some(ExtendedCommand::ChangeStreamsGroup(_)) => false,
                Some(
                    ExtendedCommand::CommitHeads(_)
                    | ExtendedCommand::ChangeLink(_)
                    | ExtendedCommand::ChangeSchemas(_)
                    | ExtendedCommand::ClaimBucket(_)
                    | ExtendedCommand::ForgetTopics(_)
                    | ExtendedCommand::ReportDrained(_),
                )
                | None => false,
            },
            None => false,
        };
        if expires { EntryTime::Earliest } else { EntryTime::Latest }
    }

    pub fn within(self, bounds: TimeBounds) -> Timestamp {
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
    use crate::session::command;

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
        assert_eq!(times(ExtendedCommand::ExpireShareGroups(Default::default()).into_kind()), [0, 5]);
        assert_eq!(times(Kind::CommitOffsets(Default::default())), [9, 9]);
    }
}
