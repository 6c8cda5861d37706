//! Why a client connection ended early, and how that is reported.

use std::io;
use std::time::Duration;

use thalweg_inspect::obstacles::RefusalCause;
use thalweg_wire::frame::FrameError;
use thalweg_wire::header::HeaderError;
use thiserror::Error;
use tracing::{debug, info, warn};

use crate::api::request::{CloseReason, ConnectionInfo};
use crate::api::services::Services;
use crate::transport::frame_reader::InputError;

#[derive(Debug, Error)]
pub(super) enum Ended {
    #[error(transparent)]
    Input(InputError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Request(#[from] HeaderError),
    #[error(transparent)]
    Close(#[from] CloseReason),
    #[error("the client took nothing of its answer for {} s", .0.as_secs())]
    Stalled(Duration),
    #[error("{0} by socket.request.max.bytes, whose default follows node.memory.bytes")]
    TooLarge(FrameError),
    #[error("no request for {} s", .0.as_secs())]
    Idle(Duration),
    #[error("the client left while it was waiting")]
    Left,
    #[error(
        "its request held memory that others waited for; if this client is not at fault, raise queued.max.request.bytes"
    )]
    Reclaimed,
    #[error(
        "it did not read its converted response while other consumers of the old message formats waited for memory"
    )]
    ConversionUnread,
    #[error(
        "its session expired (connections.max.reauth.ms, or its access token) and the client did not re-authenticate"
    )]
    SessionExpired,
    #[error("its re-authentication failed")]
    RenewalFailed,
    #[error("the broker's certificate was revoked")]
    Revoked,
    #[error("its password was deleted or replaced")]
    OldPassword,
    #[error("this broker has a stuck disk or no lease")]
    Withdrawn,
    #[error("its produce request waited too long for the disk or the followers")]
    Busy,
}

impl Ended {
    pub(super) fn report(&self, services: &Services, info: &ConnectionInfo, client: &str) {
        let (peer, cause) = (info.peer, self);
        match self {
            // The audit log has the cause.
            Ended::RenewalFailed | Ended::OldPassword => return,
            Ended::Io(error) | Ended::Input(InputError::Io(error)) => return debug!(%peer, %error, "connection broke"),
            Ended::Withdrawn | Ended::Busy | Ended::Left | Ended::Idle(_) | Ended::Input(InputError::Cut) => {
                return debug!(%peer, %cause, "connection closed");
            }
            // An operator has revoked the certificate, or removed its broker.
            Ended::Revoked => info!(%peer, local = %info.local, client, %cause, "connection closed"),
            // Such a client reconnects without end, and learns nothing from the closed connection.
            Ended::Request(HeaderError::UnknownApi { .. } | HeaderError::UnsupportedVersion { .. }) => {
                services.note_refusal(RefusalCause::Version, "", client, &cause.to_string());
            }
            Ended::Request(HeaderError::Malformed(_)) | Ended::Input(_) | Ended::TooLarge(_) => {
                services.note_refusal(RefusalCause::Malformed, "", client, &cause.to_string());
            }
            Ended::Close(_)
            | Ended::Stalled(_)
            | Ended::Reclaimed
            | Ended::ConversionUnread
            | Ended::SessionExpired => {
                warn!(%peer, local = %info.local, client, %cause, "connection closed");
                if matches!(self, Ended::Close(CloseReason::Malformed { .. })) {
                    services.note_refusal(RefusalCause::Malformed, "", client, &cause.to_string());
                }
            }
        }
        services.metrics.connections_broken.inc();
    }
}

impl From<InputError> for Ended {
    fn from(error: InputError) -> Ended {
        match error {
            InputError::Io(error) if error.kind() == io::ErrorKind::OutOfMemory => Ended::Reclaimed,
            InputError::Frame(error @ FrameError::TooLarge { .. }) => Ended::TooLarge(error),
            other => Ended::Input(other),
        }
    }
}
