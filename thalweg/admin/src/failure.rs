//! The error of an operation: a message, and the kind that classifies it.

use std::io;

use thalweg_client::{CertificateFault, ClientError, ConnectionError, ConnectionFault};
use thalweg_common::text::{last_argument, printable};
use thalweg_common::tls_error::without_type_names;
use thalweg_model::ErrorCode;
use thalweg_schema_registry::client::Error as RegistryError;

use crate::commands::Commands;

/// A message for people and a kind for programs.
#[derive(Clone, Debug)]
pub struct Failure {
    kind: FailureKind,
    error_code: Option<ErrorCode>,
    /// Empty for an end that needs no words.
    message: String,
}

/// The discriminant is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The reader of our output has seen enough.
    OutputClosed = 0,
    Failed = 1,
    /// The command line is wrong.
    Usage = 2,
    NotFound = 3,
    /// No node that could carry out the command answers.
    NoCluster = 4,
    /// A condition does not hold, and waiting will not change that.
    Never = 5,
    /// The user stopped it before its end; the code is the shell's for SIGINT.
    Interrupted = 130,
}

impl FailureKind {
    pub fn exit_code(self) -> u8 {
        self as u8
    }
}

impl Failure {
    fn new(kind: FailureKind, message: impl Into<String>) -> Failure {
        Failure { kind, error_code: None, message: message.into() }
    }

    pub fn failed(message: impl Into<String>) -> Failure {
        Failure::new(FailureKind::Failed, message)
    }

    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::new(FailureKind::Usage, message)
    }

    pub fn not_found(message: impl Into<String>) -> Failure {
        Failure::new(FailureKind::NotFound, message)
    }

    pub fn no_cluster(message: impl Into<String>) -> Failure {
        Failure::new(FailureKind::NoCluster, message)
    }

    pub fn never(message: impl Into<String>) -> Failure {
        Failure::new(FailureKind::Never, message)
    }

    /// Nothing answers at `addresses`. `tried` says for how long they were tried, and where they came from.
    pub fn unreachable(addresses: &str, cause: &ConnectionError, tried: &str) -> Failure {
        let remedy = match cause.fault() {
            ConnectionFault::NoToken => {
                "check the identity provider at that URL; SSL_CERT_FILE names a private CA for it"
            }
            ConnectionFault::NothingListens => "start a node with `thalweg dev`, or name another with -b",
            ConnectionFault::UnknownHost => "check the name's spelling, or use an IP address",
            ConnectionFault::NoAnswer => "check that the machine is up and that no firewall blocks this port",
            ConnectionFault::Certificate(CertificateFault::OfAuthority) => {
                "the broker's certificate is self-made; name it, or its CA, with --tls-ca"
            }
            ConnectionFault::Certificate(CertificateFault::OtherName) => {
                "use one of these names, or restart that node with --set node.tls.hosts=NAME if the cluster \
                 issues its certificate"
            }
            ConnectionFault::Certificate(_) => {
                "name the brokers' CA with --tls-ca, and use a host name that their certificate lists"
            }
            ConnectionFault::TlsAlert => {
                "give a client certificate that the broker trusts with --tls-cert and --tls-key; its log has the cause"
            }
            ConnectionFault::Handshake => "check that this listener uses TLS",
            _ => {
                "check that it is a Kafka listener, not one for HTTP or gRPC; a TLS listener needs --tls or --tls-ca, \
                 or a profile: see `thalweg profile create --help`"
            }
        };
        let cause = without_type_names(&cause.to_string());
        Failure::no_cluster(format!("no broker answers at {addresses} ({tried}): {cause}; {remedy}"))
    }

    pub fn interrupted(message: impl Into<String>) -> Failure {
        Failure::new(FailureKind::Interrupted, message)
    }

    /// The values, unless one is missing. Then a line for each failure, with the kind and code of the first.
    pub fn all<T, E: Into<Failure>>(results: impl IntoIterator<Item = Result<T, E>>) -> Result<Vec<T>, Failure> {
        let (mut values, mut failures) = (Vec::new(), Vec::<Failure>::new());
        for result in results {
            match result {
                Ok(value) => values.push(value),
                Err(error) => failures.push(error.into()),
            }
        }
        // A request without a response gives all its items the same error.
        failures.dedup_by(|one, other| one.message == other.message);
        let mut failures = failures.into_iter();
        let Some(mut first) = failures.next() else { return Ok(values) };
        for next in failures.by_ref().take(FAILURES_SHOWN_MAX - 1) {
            first.message += &format!("\n{}", next.message);
        }
        if failures.len() > 0 {
            first.message += &format!("\nand {} more", failures.len());
        }
        Err(first)
    }

    /// Says where it happened.
    #[must_use]
    pub fn at(self, place: &str) -> Failure {
        Failure { message: format!("{place}: {}", self.message), ..self }
    }

    /// Says what has come of it.
    #[must_use]
    pub(crate) fn and(self, outcome: &str) -> Failure {
        Failure { message: format!("{}; {outcome}", self.message), ..self }
    }

    #[must_use]
    pub fn with_error_code(self, code: ErrorCode) -> Failure {
        Failure { error_code: Some(code), ..self }
    }

    pub fn kind(&self) -> FailureKind {
        self.kind
    }

    /// The broker's error, if that is the cause.
    pub fn error_code(&self) -> Option<ErrorCode> {
        self.error_code
    }

    pub fn message(&self) -> &str {
        &self.message
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        let failure = match &error {
            ClientError::Unreachable { addresses, cause } => Failure::unreachable(addresses, cause, "tried once"),
            ClientError::UnknownTopic { topic } => Failure::not_found(format!(
                "topic {topic} does not exist; create it with `thalweg topic create {}`, or see `thalweg topic list`",
                last_argument(topic)
            )),
            ClientError::UnsupportedApi { api: "Inspect", address, .. } => {
                Failure::failed(format!("the broker at {address} is not Thalweg, or is too old for this command"))
            }
            ClientError::UnknownPartition { .. } => Failure::not_found(error.to_string()),
            ClientError::Broker { code: ErrorCode::GroupIdNotFound, subject, .. } => {
                Failure::not_found(format!("{subject} does not exist; see `thalweg group list`"))
            }
            ClientError::Broker { code: ErrorCode::InvalidTopicException, detail: None, .. } => {
                Failure::usage(format!("{error}; use 1 to 249 of a-z, A-Z, 0-9, '.', '_' and '-'"))
            }
            ClientError::Broker { code: ErrorCode::InvalidTopicException, .. } => Failure::usage(error.to_string()),
            // The standard texts of these codes, such as "the request is malformed", would hide the broker's reason.
            ClientError::Broker {
                code:
                    code @ (ErrorCode::InvalidRequest
                    | ErrorCode::InvalidConfig
                    | ErrorCode::InvalidRecord
                    | ErrorCode::InvalidPartitions
                    | ErrorCode::InvalidReplicationFactor
                    | ErrorCode::InvalidReplicaAssignment
                    | ErrorCode::PolicyViolation
                    | ErrorCode::UnsupportedVersion),
                subject,
                detail: Some(detail),
            } => {
                let detail = without_repetition(detail);
                // A command at the end of the reason needs backticks before the code is appended.
                let failure = Failure::failed(format!("{} ({})", Commands::default().complete(detail), code.name()));
                if detail.starts_with(&format!("{subject} ")) { failure } else { failure.at(subject) }
            }
            ClientError::TimedOut { what, address, after } => Failure::failed(format!(
                "{what} to {address} got no answer within {} ms; raise --timeout, or check `thalweg cluster health`",
                after.as_millis()
            )),
            _ => Failure::failed(error.to_string()),
        };
        Failure { error_code: error.code(), message: printable(&failure.message), ..failure }
    }
}

/// Shortens `REASON (PLACE: REASON)` to `REASON`. Brokers repeat a batch's refusal for its records, because clients show either.
fn without_repetition(detail: &str) -> &str {
    let Some(open) = detail.strip_suffix(')') else { return detail };
    let mut splits = open.match_indices(" (").map(|(position, _)| open.split_at(position));
    splits
        .find(|(reason, remark)| remark.split_once(": ").is_some_and(|(_, text)| text == *reason))
        .map_or(detail, |(reason, _)| reason)
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Failure {
        // Any server can answer at a registry's URL.
        let text = printable(&without_type_names(&format!("{:.REGISTRY_MESSAGE_CHARS_MAX$}", error.to_string())));
        match error {
            _ if error.is_not_found() => Failure::not_found(text),
            RegistryError::Refused { status: 401, .. } => Failure::failed(format!(
                "the schema registry needs a valid login: {text}; see \"Choosing a registry\" in docs/reference/command-line.md"
            )),
            RegistryError::Refused { code: 404 | 405, .. } => {
                Failure::no_cluster(format!("{text}; check that the URL is that of a schema registry"))
            }
            RegistryError::Unreachable { has_unknown_issuer: true, .. } => Failure::no_cluster(format!(
                "{text}; name its CA with --schema-registry-ca (or --from-ca for an import's source), or add \
                 --schema-registry-cluster-login if it is the cluster's own registry"
            )),
            RegistryError::Unreachable { .. } | RegistryError::Refused { status: 502..=504, .. } => {
                Failure::no_cluster(text)
            }
            _ => Failure::failed(text),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Failure::new(FailureKind::OutputClosed, ""),
            _ => Failure::failed(error.to_string()),
        }
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Failure {
        Failure::from(io::Error::from(error))
    }
}

/// Whether the broker refused the login or denied the operation.
pub fn is_denial(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::SaslAuthenticationFailed
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::DelegationTokenAuthorizationFailed
    )
}

const REGISTRY_MESSAGE_CHARS_MAX: usize = 20_000;
const FAILURES_SHOWN_MAX: usize = 20;
