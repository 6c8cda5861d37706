//! Both sides of SCRAM (RFC 5802) and PLAIN (RFC 4616) as pure machines: tokens in, tokens out.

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

/// How a client proves that it knows a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaslMechanism {
    /// Sends the password itself; safe only inside TLS.
    Plain,
    Scram(Mechanism),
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
            name => Mechanism::from_name(name).map(SaslMechanism::Scram).ok_or_else(|| {
                format!("SASL mechanism '{text}' is not supported; use SCRAM-SHA-256, SCRAM-SHA-512 or PLAIN")
            }),
        }
    }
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
