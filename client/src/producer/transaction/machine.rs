//! The state of a transactional producer, without I/O.

use std::collections::BTreeSet;

use thalweg_model::{ErrorCode, TopicPartition};

use super::TransactionError;
use crate::error::ClientError;
use crate::producer::batch::Identity;

/// ```text
/// Ready --begin--> Open --commit, abort--> Ending --EndTxn--> Ready
/// Open, Ending(Commit) --error--> Failed --abort--> Ending(Abort)
/// Ending --EndTxn, epoch unsafe--> Renewing --InitProducerId--> Ready
/// any --fenced--> Fatal
/// ```
/// Protocol v2 gets a new epoch from every EndTxn. Protocol v1 keeps its epoch, which is unsafe after a failed batch
/// (sequences have a gap) and after a request without a definite response: a delayed copy of it could end the next
/// transaction (KAFKA-17754).
#[derive(Debug)]
pub(crate) struct Machine {
    identity: Identity,
    phase: Phase,
    partitions: BTreeSet<TopicPartition>,
    /// Those of `partitions` that AddPartitionsToTxn has not confirmed.
    unregistered: BTreeSet<TopicPartition>,
    has_offsets: bool,
    is_sending_offsets: bool,
    has_failed: bool,
    /// Coordinator requests under this epoch that have no definite response.
    unresolved_count: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Commit,
    Abort,
}

/// The next step towards the end of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    EndTxn,
    RenewEpoch,
    Done,
}

#[derive(Clone, Debug)]
enum Phase {
    Ready,
    Open,
    Failed(ClientError),
    Ending { decision: Decision, unresolved_before: u64 },
    Renewing(Decision),
    Fatal(TransactionError),
}

impl Machine {
    pub(super) fn new(identity: Identity) -> Machine {
        Machine {
            identity,
            phase: Phase::Ready,
            partitions: BTreeSet::new(),
            unregistered: BTreeSet::new(),
            has_offsets: false,
            is_sending_offsets: false,
            has_failed: false,
            unresolved_count: 0,
        }
    }

    pub(super) fn identity(&self) -> Identity {
        self.identity
    }

    pub(super) fn begin(&mut self) -> Result<(), TransactionError> {
        if !matches!(self.phase, Phase::Ready) {
            return Err(self.refusal());
        }
        self.phase = Phase::Open;
        Ok(())
    }

    /// Whether records and offsets may be added. Not to be called while offsets are being sent.
    pub(super) fn check_open(&mut self) -> Result<(), TransactionError> {
        if std::mem::take(&mut self.is_sending_offsets) {
            self.fail(ClientError::InvalidUse {
                what: "send_offsets was cancelled".to_owned(),
                remedy: "the transaction may lack its offsets".to_owned(),
            });
        }
        if matches!(self.phase, Phase::Open) { Ok(()) } else { Err(self.refusal()) }
    }

    pub(crate) fn on_record(&mut self, tp: &TopicPartition) {
        if !self.partitions.contains(tp) {
            self.partitions.insert(tp.clone());
            self.unregistered.insert(tp.clone());
        }
    }

    pub(super) fn unregistered(&self) -> BTreeSet<TopicPartition> {
        self.unregistered.clone()
    }

    pub(super) fn on_registered(&mut self, partitions: &BTreeSet<TopicPartition>) {
        self.unregistered.retain(|tp| !partitions.contains(tp));
    }

    pub(super) fn on_sending_offsets(&mut self) {
        self.has_offsets = true;
        self.is_sending_offsets = true;
    }

    pub(super) fn on_offsets_sent(&mut self) {
        self.is_sending_offsets = false;
    }

    pub(super) fn on_request(&mut self) {
        self.unresolved_count += 1;
    }

    pub(super) fn on_response(&mut self, error: Option<&ClientError>) {
        if error.is_none_or(is_definite) {
            self.unresolved_count = self.unresolved_count.saturating_sub(1);
        }
    }

    /// A record or an offset was not written. Returns the error for the application; the first cause stays.
    pub(super) fn fail(&mut self, cause: ClientError) -> TransactionError {
        if matches!(self.phase, Phase::Open) {
            self.has_failed = true;
            self.phase = if is_fatal(&cause) { fatal(cause, false) } else { Phase::Failed(cause) };
        }
        self.refusal()
    }

    /// Starts or resumes a commit or abort. No batch may be pending.
    pub(super) fn end(&mut self, wanted: Decision) -> Result<Step, TransactionError> {
        let is_open = self.check_open().is_ok();
        if is_open || (matches!(self.phase, Phase::Failed(_)) && wanted == Decision::Abort) {
            if self.partitions.is_empty() && !self.has_offsets {
                return Ok(self.finish(self.identity));
            }
            self.phase = Phase::Ending { decision: wanted, unresolved_before: self.unresolved_count };
        }
        match self.phase {
            Phase::Ending { decision, .. } if decision == wanted => Ok(Step::EndTxn),
            Phase::Renewing(decision) if decision == wanted => Ok(Step::RenewEpoch),
            Phase::Ready
            | Phase::Open
            | Phase::Failed(_)
            | Phase::Ending { .. }
            | Phase::Renewing(_)
            | Phase::Fatal(_) => Err(self.refusal()),
        }
    }

    /// The result of EndTxn after all retries; protocol v2 returns the next identity.
    pub(super) fn on_ended(&mut self, result: Result<Option<Identity>, ClientError>) -> Result<Step, TransactionError> {
        let Phase::Ending { decision, unresolved_before } = self.phase else { return Err(self.refusal()) };
        let may_have_committed = decision == Decision::Commit && self.unresolved_count > unresolved_before;
        let cause = match result {
            Ok(Some(identity)) => return Ok(self.finish(identity)),
            Ok(None) if self.has_failed || self.unresolved_count > 0 => return Ok(self.renew(decision)),
            Ok(None) => return Ok(self.finish(self.identity)),
            Err(cause) if cause.is_retriable() => return Err(TransactionError::OutcomeUnknown(cause)),
            Err(cause) => cause,
        };
        match (decision, cause.code()) {
            // The coordinator has no open transaction: no partition was ever registered.
            (Decision::Abort, Some(ErrorCode::InvalidTxnState)) => return Ok(self.renew(decision)),
            (Decision::Commit, Some(ErrorCode::InvalidTxnState | ErrorCode::TransactionAbortable))
                if !may_have_committed =>
            {
                self.has_failed = true;
                self.phase = Phase::Failed(cause);
            }
            _ => self.phase = fatal(cause, may_have_committed),
        }
        Err(self.refusal())
    }

    /// The result of InitProducerId after all retries.
    pub(super) fn on_renewed(&mut self, result: Result<Identity, ClientError>) -> Result<Step, TransactionError> {
        match result {
            Ok(identity) => Ok(self.finish(identity)),
            Err(cause) if cause.is_retriable() => Err(TransactionError::OutcomeUnknown(cause)),
            // This transaction has ended as requested; the next `begin` reports the error.
            Err(cause) => {
                self.phase = fatal(cause, false);
                Ok(Step::Done)
            }
        }
    }

    fn renew(&mut self, decision: Decision) -> Step {
        self.phase = Phase::Renewing(decision);
        Step::RenewEpoch
    }

    fn finish(&mut self, identity: Identity) -> Step {
        *self = Machine::new(identity);
        Step::Done
    }

    /// The error for a call that the phase does not allow.
    fn refusal(&self) -> TransactionError {
        match &self.phase {
            Phase::Ready => TransactionError::InvalidState("no transaction is open; call begin first"),
            Phase::Open => TransactionError::InvalidState("a transaction is open; commit or abort it first"),
            Phase::Failed(cause) => TransactionError::Abortable(cause.clone()),
            Phase::Ending { decision, .. } | Phase::Renewing(decision) => {
                TransactionError::InvalidState(match decision {
                    Decision::Commit => "a commit has not finished; call commit again",
                    Decision::Abort => "an abort has not finished; call abort again",
                })
            }
            Phase::Fatal(error) => error.clone(),
        }
    }
}

fn fatal(cause: ClientError, may_have_committed: bool) -> Phase {
    Phase::Fatal(TransactionError::Fatal { cause, may_have_committed })
}

/// `INVALID_PRODUCER_EPOCH` is not among these: the abort finds out whether the producer was fenced (KIP-588).
fn is_fatal(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::TransactionalIdAuthorizationFailed
        )
    )
}

/// Whether the request can no longer take effect. A coordinator that reports a failover may have logged it already.
fn is_definite(error: &ClientError) -> bool {
    error.code().is_some_and(|code| {
        code == ErrorCode::ConcurrentTransactions || !(code.is_retriable() || code == ErrorCode::UnknownServerError)
    })
}

#[cfg(test)]
mod tests {
    use thalweg_model::{ProducerEpoch, ProducerId};

    use super::Decision::{Abort, Commit};
    use super::*;
    use crate::consumer::topic_partition;

    fn identity(epoch: i16) -> Identity {
        Identity { producer_id: ProducerId(7), epoch: ProducerEpoch(epoch) }
    }

    fn error(code: ErrorCode) -> ClientError {
        ClientError::from_code(code as i16, "id", None)
    }

    fn open() -> Machine {
        let mut machine = Machine::new(identity(0));
        machine.begin().unwrap();
        machine.on_record(&topic_partition("t", 0).unwrap());
        machine
    }

    /// Ends the transaction under protocol v1; the coordinator responds with `code`.
    fn end(machine: &mut Machine, decision: Decision, code: ErrorCode) -> Result<Step, TransactionError> {
        assert_eq!(machine.end(decision)?, Step::EndTxn);
        let result = if code == ErrorCode::None { Ok(None) } else { Err(error(code)) };
        machine.on_request();
        machine.on_response(result.as_ref().err());
        machine.on_ended(result)
    }

    #[test]
    fn an_empty_transaction_needs_no_request_and_calls_out_of_order_change_nothing() {
        let mut machine = Machine::new(identity(0));
        assert!(matches!(machine.end(Commit), Err(TransactionError::InvalidState(_))));
        machine.begin().unwrap();
        assert!(matches!(machine.begin(), Err(TransactionError::InvalidState(_))));
        assert_eq!(machine.end(Commit), Ok(Step::Done));
    }

    #[test]
    fn a_failed_transaction_can_only_abort_and_v1_then_renews_its_epoch() {
        let mut machine = open();
        let reported = machine.fail(error(ErrorCode::InvalidRecord));
        assert_eq!(reported, TransactionError::Abortable(error(ErrorCode::InvalidRecord)));
        assert_eq!(machine.end(Commit), Err(reported));
        assert_eq!(end(&mut machine, Abort, ErrorCode::None), Ok(Step::RenewEpoch));
        assert!(machine.begin().is_err());
        assert_eq!(machine.on_renewed(Ok(identity(1))), Ok(Step::Done));
        assert_eq!((machine.begin(), machine.identity()), (Ok(()), identity(1)));
    }

    #[test]
    fn a_commit_with_an_unknown_outcome_cannot_become_an_abort_and_v1_leaves_its_epoch() {
        assert_eq!(end(&mut open(), Commit, ErrorCode::None), Ok(Step::Done));
        let mut machine = open();
        assert!(matches!(
            end(&mut machine, Commit, ErrorCode::NotCoordinator),
            Err(TransactionError::OutcomeUnknown(_))
        ));
        assert!(matches!(machine.end(Abort), Err(TransactionError::InvalidState(_))));
        assert_eq!(end(&mut machine, Commit, ErrorCode::None), Ok(Step::RenewEpoch));
        assert_eq!(machine.on_renewed(Err(error(ErrorCode::ProducerFenced))), Ok(Step::Done));
        assert!(matches!(machine.begin(), Err(TransactionError::Fatal { .. })));
    }

    #[test]
    fn a_refused_commit_is_certain_only_if_every_earlier_attempt_was_refused() {
        let fatal = |code, may_have_committed| Err(TransactionError::Fatal { cause: error(code), may_have_committed });
        let (fenced, invalid) = (ErrorCode::ProducerFenced, ErrorCode::InvalidTxnState);
        assert_eq!(end(&mut open(), Commit, fenced), fatal(fenced, false));
        assert_eq!(end(&mut open(), Commit, invalid), Err(TransactionError::Abortable(error(invalid))));
        assert_eq!(end(&mut open(), Commit, ErrorCode::UnknownServerError), fatal(ErrorCode::UnknownServerError, true));
        for code in [fenced, invalid] {
            let mut machine = open();
            machine.end(Commit).unwrap();
            machine.on_request();
            assert_eq!(end(&mut machine, Commit, code), fatal(code, true));
        }
    }
}
