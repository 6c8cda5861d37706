//! The one place where errors of logs become Kafka's codes. Exhaustive: a new error does not compile until it has a code.
//!
//! Batches and frames have their codes in `thalweg_wire::error`; the coordinator answers in Kafka's codes itself.

use thalweg_model::ErrorCode;
use thalweg_storage::{AppendError, LogError, OpenError, ProducerError, ReadError};

pub(crate) fn append(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::Producer(error) => producer(error),
        AppendError::BatchTooLarge { .. } => ErrorCode::RecordListTooLarge,
        AppendError::Malformed(_) => ErrorCode::InvalidRecord,
        AppendError::OffsetOutOfOrder { .. } => ErrorCode::UnknownServerError,
        AppendError::DiskFull { .. } | AppendError::LogDirOffline => ErrorCode::KafkaStorageError,
    }
}

fn producer(error: &ProducerError) -> ErrorCode {
    match error {
        ProducerError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        ProducerError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        ProducerError::TransactionCoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
    }
}

pub(crate) fn read(error: &ReadError) -> ErrorCode {
    match error {
        ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::Corrupt { .. } | ReadError::Io(_) => ErrorCode::KafkaStorageError,
    }
}

pub(crate) fn log(error: &LogError) -> ErrorCode {
    match error {
        LogError::LogDirOffline => ErrorCode::KafkaStorageError,
        LogError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        LogError::Open(error) => open(error),
    }
}

pub(crate) fn open(error: &OpenError) -> ErrorCode {
    match error {
        OpenError::Corrupt { .. }
        | OpenError::UnfinishedCompaction { .. }
        | OpenError::LogDirOffline
        | OpenError::Io { .. } => ErrorCode::KafkaStorageError,
        OpenError::OtherTopicId { .. } => ErrorCode::InconsistentTopicId,
        OpenError::Exists { .. } | OpenError::NotFound { .. } | OpenError::AlreadyOpen { .. } => {
            ErrorCode::UnknownServerError
        }
    }
}
