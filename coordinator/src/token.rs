//! The token that a new node presents to join: `thalweg1.CLUSTER.ID.SECRET.CHECK`.
//!
//! It names its cluster, so that a node does not ask the wrong one, and carries a checksum, so that one that was cut off or
//! mistyped is told apart from one that was never made. The coordinators keep a hash of the secret, not the secret.
//!
//! With node identity the form is `thalweg2.CLUSTER.ID.SECRET.PIN.CHECK`, where PIN is the fingerprint of the CA.

use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};
use thalweg_model::TopicId;

#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// 22 characters.
    pub cluster_id: String,
    /// By which it is listed and revoked: 8 hexadecimal digits.
    pub id: String,
    secret: [u8; 16],
    pin: Option<[u8; 32]>,
}

/// Why a text is no token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error(
        "this is no token of a cluster: it should begin with thalweg1. and have five parts, or thalweg2. and six; copy the whole of it"
    )]
    Form,
    #[error("the token is garbled: its last part does not fit the others; copy it once more, whole")]
    Checksum,
}

impl JoinToken {
    /// `id` and `secret` are random.
    pub fn new(cluster_id: &str, id: u32, secret: [u8; 16]) -> JoinToken {
        JoinToken { cluster_id: cluster_id.to_owned(), id: format!("{id:08x}"), secret, pin: None }
    }

    #[must_use]
    pub fn with_pin(self, pin: Option<[u8; 32]>) -> JoinToken {
        JoinToken { pin, ..self }
    }

    /// SHA-256 of the certificate of the cluster's CA.
    pub fn pin(&self) -> Option<[u8; 32]> {
        self.pin
    }

    /// SHA-256 of the secret. It is random and long, so that no salt or slow hash is needed.
    /// The hash covers the pin, so that a token's holder cannot add or remove one.
    pub fn secret_hash(&self) -> Vec<u8> {
        Sha256::new_with_prefix(self.secret).chain_update(self.pin.as_slice().as_flattened()).finalize().to_vec()
    }

    fn without_check(&self) -> String {
        let body = format!("{}.{}.{}", self.cluster_id, self.id, HEXLOWER.encode(&self.secret));
        match &self.pin {
            None => format!("{PREFIX}.{body}"),
            Some(pin) => format!("{PINNED_PREFIX}.{body}.{}", HEXLOWER.encode(pin)),
        }
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.without_check();
        write!(f, "{text}.{:08x}", crc32c::crc32c(text.as_bytes()))
    }
}

/// Omits the secret, because logs may be kept.
impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}.{}.{}.…", self.cluster_id, self.id)
    }
}

impl FromStr for JoinToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<JoinToken, TokenError> {
        let text = text.trim();
        let parts: Vec<&str> = text.split('.').collect();
        let (cluster_id, id, secret, pin, check) = match parts[..] {
            [PREFIX, cluster_id, id, secret, check] => (cluster_id, id, secret, None, check),
            [PINNED_PREFIX, cluster_id, id, secret, pin, check] => (cluster_id, id, secret, Some(pin), check),
            _ => return Err(TokenError::Form),
        };
        let (signed, _) = text.rsplit_once('.').ok_or(TokenError::Form)?;
        if format!("{:08x}", crc32c::crc32c(signed.as_bytes())) != check {
            return Err(TokenError::Checksum);
        }
        let secret = from_hex(secret)?;
        let pin = pin.map(from_hex).transpose()?;
        let is_well_formed = from_hex::<4>(id).is_ok() && TopicId::from_base64(cluster_id).is_some();
        is_well_formed
            .then(|| JoinToken { cluster_id: cluster_id.to_owned(), id: id.to_owned(), secret, pin })
            .ok_or(TokenError::Form)
    }
}

/// Lower case only, as it is written.
fn from_hex<const N: usize>(text: &str) -> Result<[u8; N], TokenError> {
    HEXLOWER.decode(text.as_bytes()).ok().and_then(|bytes| bytes.try_into().ok()).ok_or(TokenError::Form)
}

const PREFIX: &str = "thalweg1";
const PINNED_PREFIX: &str = "thalweg2";

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn token() -> JoinToken {
        JoinToken::new(&TopicId([9; 16]).to_base64(), 0xAB, *b"sixteen bytes !!")
    }

    #[test]
    fn a_token_reads_back_and_never_shows_its_secret_in_a_log() {
        let token = token();
        assert_eq!(token.to_string().parse(), Ok(token.clone()));
        assert_eq!(format!(" {token}\n").parse(), Ok(token.clone()), "as it is pasted");
        assert!(!format!("{token:?}").contains(&token.to_string()[48..]));
        assert_eq!(token.secret_hash().len(), 32);
    }

    #[test]
    fn a_garbled_token_is_distinguished_from_other_text() {
        let text = token().to_string();
        for (at, byte) in text.bytes().enumerate().skip(PREFIX.len() + 1).filter(|(_, byte)| *byte != b'.') {
            let other = if byte == b'0' { "1" } else { "0" };
            let mut garbled = text.clone();
            garbled.replace_range(at..=at, other);
            assert_eq!(garbled.parse::<JoinToken>(), Err(TokenError::Checksum), "{garbled}");
        }
        for wrong in ["", "thalweg1", "a.b.c.d.e", &text[..text.len() - 9], &format!("{text}.x")] {
            assert_eq!(wrong.parse::<JoinToken>(), Err(TokenError::Form), "{wrong}");
        }
        let cut = &text[..text.len() - 1];
        assert_eq!(cut.parse::<JoinToken>(), Err(TokenError::Checksum));
    }

    proptest! {
        #[test]
        fn whatever_is_typed_is_read_without_a_panic(text in "\\PC{0,80}|thalweg1(\\.[0-9a-zA-Zé]{0,40}){4}") {
            let _ = text.parse::<JoinToken>();
        }
    }
}
