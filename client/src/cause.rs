//! The causes that a [`ClientError`] holds only as text, as enums.
//!
//! The variants of `ClientError` are released and cannot gain a field, and brokers tell some refusals apart only by their message.
//! No other module reads these texts. This crate writes its own phrases from the constants below.

use thalweg_model::ErrorCode;

use crate::ClientError;

/// Why a connection failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionFault {
    /// The identity provider failed, not the broker.
    NoToken,
    NothingListens,
    UnknownHost,
    NoAnswer,
    /// We refuse the broker's certificate.
    Certificate(CertificateFault),
    /// The broker ended the TLS session, usually because of our certificate.
    TlsAlert,
    /// The TLS handshake failed in another way.
    Handshake,
    ClosedByBroker,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateFault {
    /// It is the certificate of a CA.
    OfAuthority,
    OtherName,
    Untrusted,
}

impl ClientError {
    /// `None` for other errors and for unknown causes. Of the faults of several addresses, the first in the enum's order.
    pub fn connection_fault(&self) -> Option<ConnectionFault> {
        match self {
            ClientError::Unreachable { cause, .. } | ClientError::Disconnected { cause, .. } => {
                PHRASES.into_iter().find(|(phrase, _)| cause.contains(phrase)).map(|(_, fault)| fault)
            }
            ClientError::TimedOut { .. } => Some(ConnectionFault::NoAnswer),
            _ => None,
        }
    }

    /// Whether the broker answered with `code`, if only to the last of several tries.
    pub fn ends_in(&self, code: ErrorCode) -> bool {
        match self {
            ClientError::UnknownOutcome { cause: last, .. }
            | ClientError::DeliveryTimedOut { last: Some(last), .. } => last.contains(&format!("({})", code.name())),
            _ => self.code() == Some(code),
        }
    }
}

pub(crate) const NO_TOKEN: &str = "no access token from";
pub(crate) const NOTHING_LISTENS: &str = "connection refused, nothing listens there";
pub(crate) const NO_ANSWER: &str = "got no answer";
pub(crate) const HANDSHAKE_FAILED: &str = "TLS handshake failed";
pub(crate) const CLOSED_BY_BROKER: &str = "closed by the broker";

const PHRASES: [(&str, ConnectionFault); 11] = [
    (NO_TOKEN, ConnectionFault::NoToken),
    (NOTHING_LISTENS, ConnectionFault::NothingListens),
    // The standard library has no error kind for it.
    ("failed to lookup", ConnectionFault::UnknownHost),
    (NO_ANSWER, ConnectionFault::NoAnswer),
    ("CaUsedAsEndEntity", ConnectionFault::Certificate(CertificateFault::OfAuthority)),
    ("not valid for name", ConnectionFault::Certificate(CertificateFault::OtherName)),
    ("invalid peer certificate", ConnectionFault::Certificate(CertificateFault::Untrusted)),
    ("fatal alert", ConnectionFault::TlsAlert),
    (HANDSHAKE_FAILED, ConnectionFault::Handshake),
    (CLOSED_BY_BROKER, ConnectionFault::ClosedByBroker),
    ("reset", ConnectionFault::ClosedByBroker),
];

#[cfg(test)]
mod tests {
    use tokio_rustls::rustls::pki_types::ServerName;
    use tokio_rustls::rustls::{AlertDescription, CertificateError, Error};

    use super::*;

    /// Goal: an upgrade of rustls that changes its messages is noticed.
    #[test]
    fn the_errors_of_rustls_are_distinguished() {
        let expected = ServerName::try_from("lookup").unwrap();
        let other_name = CertificateError::NotValidForNameContext { expected, presented: Vec::new() };
        for (error, fault) in [
            (Error::InvalidCertificate(other_name), ConnectionFault::Certificate(CertificateFault::OtherName)),
            (
                Error::InvalidCertificate(CertificateError::UnknownIssuer),
                ConnectionFault::Certificate(CertificateFault::Untrusted),
            ),
            (Error::AlertReceived(AlertDescription::CertificateRequired), ConnectionFault::TlsAlert),
            (Error::DecryptError, ConnectionFault::Handshake),
        ] {
            let error =
                ClientError::Unreachable { addresses: "a:1".to_owned(), cause: format!("{HANDSHAKE_FAILED}: {error}") };
            assert_eq!(error.connection_fault(), Some(fault), "{error}");
        }
    }

    #[test]
    fn the_certificate_of_an_identity_provider_is_not_taken_for_the_brokers() {
        let cause = format!("{NO_TOKEN} https://b/: {}", Error::InvalidCertificate(CertificateError::UnknownIssuer));
        let error = ClientError::Unreachable { addresses: "a:1".to_owned(), cause };
        assert_eq!(error.connection_fault(), Some(ConnectionFault::NoToken));
    }

    #[test]
    fn a_code_is_found_behind_an_unknown_outcome_but_not_in_a_name() {
        let (code, named) = (ErrorCode::TopicAuthorizationFailed, ErrorCode::GroupAuthorizationFailed);
        let last = ClientError::from_code(code.code(), named.name(), None);
        let unknown = ClientError::UnknownOutcome { topic: "a".to_owned(), partition: 0, cause: last.to_string() };
        for error in [last, unknown] {
            assert!(error.ends_in(code) && !error.ends_in(named), "{error}");
        }
    }
}
