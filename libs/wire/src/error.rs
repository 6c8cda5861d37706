//! The one place where this crate's errors become Kafka's codes.

use thalweg_model::ErrorCode;

use crate::batch::BatchError;
use crate::codec::{DecodeError, EncodeError};
use crate::compression::CompressionError;
use crate::message_set::MessageSetError;

/// The error code for the client. Each was observed with Kafka 4.4.
pub trait ToErrorCode {
    fn error_code(&self) -> ErrorCode;
}

impl ToErrorCode for BatchError {
    fn error_code(&self) -> ErrorCode {
        match self {
            BatchError::LengthTooSmall { .. } | BatchError::UnknownMagic { .. } | BatchError::BadCrc { .. } => {
                ErrorCode::CorruptMessage
            }
            BatchError::TooLarge { .. } => ErrorCode::MessageTooLarge,
            BatchError::ZstdTooEarly => ErrorCode::UnsupportedCompressionType,
            BatchError::TimestampOutsideWindow { .. } => ErrorCode::InvalidTimestamp,
            BatchError::Compression(error) => error.error_code(),
            BatchError::Empty
            | BatchError::Truncated { .. }
            | BatchError::OldMagic { .. }
            | BatchError::MoreThanOneBatch { .. }
            | BatchError::BaseOffsetNotZero { .. }
            | BatchError::CountMismatch { .. }
            | BatchError::UnknownCompression { .. }
            | BatchError::Control
            | BatchError::BadProducer { .. }
            | BatchError::Record { .. }
            | BatchError::KeyMissing { .. } => ErrorCode::InvalidRecord,
        }
    }
}

impl ToErrorCode for CompressionError {
    fn error_code(&self) -> ErrorCode {
        match self {
            // Retrying does not help, so not CORRUPT_MESSAGE.
            CompressionError::Corrupt { .. } => ErrorCode::InvalidRecord,
            CompressionError::TooLarge { .. } => ErrorCode::MessageTooLarge,
        }
    }
}

impl ToErrorCode for MessageSetError {
    fn error_code(&self) -> ErrorCode {
        match self {
            // The clients of these formats do not know INVALID_RECORD.
            MessageSetError::Corrupt(_) | MessageSetError::Compression(CompressionError::Corrupt { .. }) => {
                ErrorCode::CorruptMessage
            }
            MessageSetError::Compression(CompressionError::TooLarge { .. }) => ErrorCode::MessageTooLarge,
            MessageSetError::UnknownCodec { .. } => ErrorCode::UnsupportedCompressionType,
        }
    }
}

impl ToErrorCode for DecodeError {
    fn error_code(&self) -> ErrorCode {
        ErrorCode::InvalidRequest
    }
}

impl ToErrorCode for EncodeError {
    fn error_code(&self) -> ErrorCode {
        match self {
            EncodeError::UnsupportedVersion { .. } | EncodeError::TooLong { .. } => ErrorCode::UnknownServerError,
        }
    }
}
