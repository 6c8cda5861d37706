//! Reads the coordinator's responses to transaction calls.

use thalweg_model::ErrorCode;
use thalweg_proto::v1;

use crate::cluster::rpc::kafka_code;

pub(crate) fn check(error: Option<&v1::KafkaError>) -> Result<(), ErrorCode> {
    match kafka_code(error) {
        ErrorCode::None => Ok(()),
        code => Err(code),
    }
}

/// The id and epoch that the producer uses next.
pub(crate) fn next_producer(response: v1::ProducerResponse) -> Result<(i64, i16), ErrorCode> {
    check(response.error.as_ref())?;
    let epoch = i16::try_from(response.producer_epoch).map_err(|_| ErrorCode::UnknownServerError)?;
    Ok((response.producer_id, epoch))
}
