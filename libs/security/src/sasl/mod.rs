//! Both sides of SCRAM (RFC 5802), PLAIN (RFC 4616) and OAUTHBEARER (RFC 7628) as pure machines: tokens in, tokens out.

mod client;
mod server;
#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use thiserror::Error;

pub use client::ClientExchange;
pub use server::{CredentialStore, PasswordCheck, ServerExchange, ServerStep};

use crate::scram::Mechanism;

/// How a client proves its identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaslMechanism {
    /// Sends the password itself; safe only inside TLS.
    Plain,
    Scram(Mechanism),
    /// Sends an access token in place of the password; safe only inside TLS.
    OAuthBearer,
}

/// Why an exchange failed. A server logs it and never tells the client. No variant quotes a token.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum SaslError {
    #[error("malformed SASL message")]
    Malformed,
    #[error("{0} is not supported")]
    Unsupported(&'static str),
    #[error("the user has no credential for this mechanism")]
    UnknownUser,
    #[error("wrong password")]
    WrongPassword,
    #[error("the nonce belongs to another exchange")]
    WrongNonce,
    #[error("the server's signature is wrong, so it does not hold this user's credential")]
    WrongSignature,
}

impl SaslMechanism {
    pub fn name(self) -> &'static str {
        match self {
            SaslMechanism::Plain => "PLAIN",
            SaslMechanism::OAuthBearer => "OAUTHBEARER",
            SaslMechanism::Scram(mechanism) => mechanism.name(),
        }
    }
}

impl fmt::Display for SaslMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for SaslMechanism {
    type Err = String;

    fn from_str(text: &str) -> Result<SaslMechanism, String> {
        match text.to_ascii_uppercase().as_str() {
            "PLAIN" => Ok(SaslMechanism::Plain),
            "OAUTHBEARER" => Ok(SaslMechanism::OAuthBearer),
            name => Mechanism::from_name(name).map(SaslMechanism::Scram).ok_or_else(|| {
                format!(
                    "SASL mechanism '{text}' is not supported; use SCRAM-SHA-256, SCRAM-SHA-512, PLAIN or OAUTHBEARER"
                )
            }),
        }
    }
}

/// The syntax of RFC 6750, 2.1.
pub(crate) fn is_bearer_token(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte))
}

/// The value of the next field, which must start with `prefix`.
fn attribute<'a>(fields: &mut impl Iterator<Item = &'a str>, prefix: &str) -> Result<&'a str, SaslError> {
    let value = fields.next().and_then(|field| field.strip_prefix(prefix));
    value.filter(|value| !value.is_empty()).ok_or(SaslError::Malformed)
}

fn utf8(token: &[u8]) -> Result<&str, SaslError> {
    std::str::from_utf8(token).map_err(|_| SaslError::Malformed)
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

fn decode(text: &str) -> Result<Vec<u8>, SaslError> {
    STANDARD.decode(text).map_err(|_| SaslError::Malformed)
}

fn escape_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape_name(escaped: &str) -> Result<String, SaslError> {
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    if escape_name(&name) == escaped { Ok(name) } else { Err(SaslError::Malformed) }
}
