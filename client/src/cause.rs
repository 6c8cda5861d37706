//! Why a connection failed.

use std::io;

use thalweg_world::names::LookupError;
use tokio_rustls::rustls::{self, CertificateError};

/// The cause in [`ClientError::Unreachable`](crate::ClientError::Unreachable) and
/// [`ClientError::Disconnected`](crate::ClientError::Disconnected). Its message is for people, and may change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ConnectionError {
    fault: ConnectionFault,
    message: String,
}

/// The kind of a [`ConnectionError`]. If several addresses fail, it is the least of their faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ConnectionFault {
    /// The identity provider failed, not the broker.
    NoToken,
    NothingListens,
    UnknownHost,
    NoAnswer,
    /// The client refuses the broker's certificate.
    Certificate(CertificateFault),
    /// The broker ended the TLS session, usually because of the client's certificate.
    TlsAlert,
    /// The TLS handshake failed in another way.
    Handshake,
    ClosedByBroker,
    /// The cluster does not list the broker as live.
    Unlisted,
    /// A later release may give some of these a variant.
    Other,
}

/// What is wrong with a broker's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum CertificateFault {
    /// It is the certificate of a CA.
    OfAuthority,
    /// It does not name the host.
    OtherName,
    Untrusted,
}

impl ConnectionError {
    pub fn new(fault: ConnectionFault, message: impl Into<String>) -> ConnectionError {
        ConnectionError { fault, message: message.into() }
    }

    pub fn fault(&self) -> ConnectionFault {
        self.fault
    }

    pub(crate) fn of_io(error: &io::Error) -> ConnectionError {
        let fault = match error.kind() {
            io::ErrorKind::ConnectionRefused => {
                return Self::new(ConnectionFault::NothingListens, "connection refused, nothing listens there");
            }
            io::ErrorKind::UnexpectedEof => return Self::new(ConnectionFault::ClosedByBroker, "closed by the broker"),
            io::ErrorKind::ConnectionReset => ConnectionFault::ClosedByBroker,
            _ if error.get_ref().is_some_and(|inner| inner.is::<LookupError>()) => ConnectionFault::UnknownHost,
            // In TLS 1.3, the broker refuses the client's certificate after the client's handshake has ended.
            _ => tls_fault(error).unwrap_or(ConnectionFault::Other),
        };
        Self::new(fault, error.to_string())
    }

    pub(crate) fn of_handshake(error: &io::Error) -> ConnectionError {
        Self::new(tls_fault(error).unwrap_or(ConnectionFault::Handshake), format!("TLS handshake failed: {error}"))
    }

    pub(crate) fn closed_here() -> ConnectionError {
        Self::new(ConnectionFault::Other, "closed here")
    }
}

fn tls_fault(error: &io::Error) -> Option<ConnectionFault> {
    match error.get_ref()?.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidCertificate(cause) => Some(ConnectionFault::Certificate(match cause {
            CertificateError::NotValidForNameContext { .. } => CertificateFault::OtherName,
            _ if thalweg_security::tls::is_of_authority(cause) => CertificateFault::OfAuthority,
            _ => CertificateFault::Untrusted,
        })),
        rustls::Error::AlertReceived(_) => Some(ConnectionFault::TlsAlert),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use tokio_rustls::rustls::pki_types::ServerName;
    use tokio_rustls::rustls::{AlertDescription, Error};

    use super::*;

    #[test]
    fn the_errors_of_rustls_are_distinguished() {
        let expected = ServerName::try_from("reset").unwrap();
        let other_name = CertificateError::NotValidForNameContext { expected, presented: Vec::new() };
        let untrusted = CertificateError::UnknownIssuer;
        for (error, fault) in [
            (Error::InvalidCertificate(other_name), ConnectionFault::Certificate(CertificateFault::OtherName)),
            (Error::InvalidCertificate(untrusted), ConnectionFault::Certificate(CertificateFault::Untrusted)),
            (Error::AlertReceived(AlertDescription::CertificateRequired), ConnectionFault::TlsAlert),
            (Error::DecryptError, ConnectionFault::Handshake),
        ] {
            let error = io::Error::new(io::ErrorKind::InvalidData, error);
            assert_eq!(ConnectionError::of_handshake(&error).fault(), fault, "{error}");
        }
    }

    #[test]
    fn an_alert_after_the_handshake_and_a_reset_are_known_by_their_types_and_not_by_words() {
        let alert = Error::AlertReceived(AlertDescription::CertificateRequired);
        for (error, fault) in [
            (io::Error::new(io::ErrorKind::InvalidData, alert), ConnectionFault::TlsAlert),
            (io::ErrorKind::ConnectionReset.into(), ConnectionFault::ClosedByBroker),
            (io::Error::other("failed to lookup a reset: fatal alert"), ConnectionFault::Other),
        ] {
            assert_eq!(ConnectionError::of_io(&error).fault(), fault, "{error}");
        }
    }
}
