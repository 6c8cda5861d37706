//! The coordinator's error codes, as each API version knows them.

use thalweg_model::ErrorCode;
use thalweg_proto::v1;
use thalweg_wire::Api;

use crate::cluster::rpc::kafka_code;

/// Replaces `PRODUCER_FENCED` (KIP-588) and `TRANSACTION_ABORTABLE` (KIP-890) in versions that do not have them.
pub fn for_version(api: Api, version: i16, code: ErrorCode) -> ErrorCode {
    let (fenced_from, abortable_from) = match api {
        Api::Produce => (i16::MAX, 11),
        Api::TxnOffsetCommit => (i16::MAX, 4),
        Api::InitProducerId => (4, 5),
        Api::AddPartitionsToTxn => (2, 5),
        _ => (2, 4),
    };
    match code {
        ErrorCode::ProducerFenced if version < fenced_from => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if version < abortable_from => ErrorCode::InvalidTxnState,
        code => code,
    }
}

pub fn check(error: Option<&v1::KafkaError>) -> Result<(), ErrorCode> {
    match kafka_code(error) {
        ErrorCode::None => Ok(()),
        code => Err(code),
    }
}

/// The id and epoch that the producer uses next.
pub fn next_producer(response: v1::ProducerResponse) -> Result<(i64, i16), ErrorCode> {
    check(response.error.as_ref())?;
    let epoch = i16::try_from(response.producer_epoch).map_err(|_| ErrorCode::UnknownServerError)?;
    Ok((response.producer_id, epoch))
}
