//! Reads a JWKS (RFC 7517), also with the departures from the standard that providers publish.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

/// The signing keys of a JWKS (RFC 7517).
#[derive(Debug, Default)]
pub struct KeySet {
    pub(super) keys: Vec<Key>,
    /// The first [`NAMED_MAX`].
    pub(super) dropped: Vec<DroppedKey>,
}

#[derive(Debug)]
pub(super) struct Key {
    pub id: Option<String>,
    name: String,
    /// Follows from the key, so that a token cannot choose how the key is interpreted.
    pub algorithms: Vec<Algorithm>,
    pub public: DecodingKey,
}

/// An entry of a JWKS that verifies no token. Displays its name and the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DroppedKey {
    pub(super) id: Option<String>,
    name: String,
    reason: String,
    /// False for a key with another purpose, such as encryption, which healthy providers publish too.
    pub is_for_tokens: bool,
}

impl KeySet {
    /// Skips encryption keys, shared secrets and keys of unsupported types.
    ///
    /// # Errors
    /// The text is not a JWKS.
    pub fn parse(json: &[u8]) -> Result<KeySet, String> {
        let json = thalweg_world::text::decode(json).ok_or("not JSON: it is not UTF-8")?;
        let document: Value = serde_json::from_str(&json).map_err(|error| format!("not JSON: {error}"))?;
        let Some(entries) = document["keys"].as_array() else {
            return Err(match document.get("jwks_uri") {
                Some(url) => format!("not a JWKS, but the provider's configuration; use its jwks_uri, {}", quoted(url)),
                None => "not a JWKS: it has no list named \"keys\"".to_owned(),
            });
        };

        let mut set = KeySet::default();
        for (jwk, number) in entries.iter().zip(1_u32..) {
            let id = text(jwk, "kid").map(str::to_owned);
            let name = if id.is_some() { quoted(&jwk["kid"]) } else { format!("number {number}") };
            let purpose = check_purpose(jwk);
            let is_for_tokens = purpose.is_ok();
            match purpose.and_then(|()| verifier(jwk)) {
                Ok((algorithms, public)) => set.keys.push(Key { id, name, algorithms, public }),
                Err(_) if set.dropped.len() >= NAMED_MAX => {}
                Err(reason) => set.dropped.push(DroppedKey { id, name, reason, is_for_tokens }),
            }
        }
        Ok(set)
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Of the usable keys, for a log: each one's quoted id, or else its position.
    pub fn names(&self) -> Vec<&str> {
        self.keys.iter().take(NAMED_MAX).map(|key| key.name.as_str()).collect()
    }

    pub fn dropped(&self) -> &[DroppedKey] {
        &self.dropped
    }
}

impl fmt::Display for DroppedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key {} is dropped: {}", self.name, self.reason)
    }
}

/// A provider's value as one short line of JSON.
pub(super) fn quoted(value: &Value) -> String {
    let json = value.to_string();
    let mut line: String = json.chars().take(QUOTED_CHARS_MAX).map(|c| if c.is_control() { '?' } else { c }).collect();
    if json.chars().nth(QUOTED_CHARS_MAX).is_some() {
        line.push_str("...");
    }
    line
}

fn check_purpose(jwk: &Value) -> Result<(), String> {
    // A SPIFFE bundle marks its keys for tokens as `jwt-svid`.
    if text(jwk, "use").is_some_and(|purpose| !matches!(purpose, "sig" | "jwt-svid")) {
        return Err(format!("its use is {}", quoted(&jwk["use"])));
    }
    let operations = jwk["key_ops"].as_array().filter(|operations| !operations.is_empty());
    if operations.is_some_and(|operations| !operations.iter().any(|one| one == "verify" || one == "sign")) {
        return Err(format!("its key_ops are {}", quoted(&jwk["key_ops"])));
    }
    if text(jwk, "alg").is_some_and(|name| ENCRYPTIONS.iter().any(|prefix| name.starts_with(prefix))) {
        return Err(format!("its alg {} is for encryption", quoted(&jwk["alg"])));
    }
    Ok(())
}

/// The error is why the key is dropped.
fn verifier(jwk: &Value) -> Result<(Vec<Algorithm>, DecodingKey), String> {
    let (mut algorithms, public) = match (text(jwk, "kty"), text(jwk, "crv")) {
        (Some("RSA"), _) => (AlgorithmFamily::Rsa.algorithms().to_vec(), rsa(jwk)?),
        (Some("EC"), Some("P-256")) => (vec![Algorithm::ES256], point(jwk, 32)?),
        (Some("EC"), Some("P-384")) => (vec![Algorithm::ES384], point(jwk, 48)?),
        (Some("OKP"), Some("Ed25519")) => (vec![Algorithm::EdDSA], ed25519(jwk)?),
        (Some("EC" | "OKP"), _) => {
            return Err(format!("its crv {} is not P-256, P-384 or Ed25519", quoted(&jwk["crv"])));
        }
        (Some("oct"), _) => return Err("it is a shared secret, and HMAC is never accepted".to_owned()),
        _ => return Err(format!("its kty {} is not RSA, EC or OKP", quoted(&jwk["kty"]))),
    };

    if let Some(name) = text(jwk, "alg") {
        let only = if name == "Ed25519" { Some(Algorithm::EdDSA) } else { name.parse().ok() };
        algorithms.retain(|algorithm| Some(*algorithm) == only);
    }
    if algorithms.is_empty() {
        return Err(format!("its alg {} is unknown or does not fit the key", quoted(&jwk["alg"])));
    }
    Ok((algorithms, public))
}

fn rsa(jwk: &Value) -> Result<DecodingKey, String> {
    let (modulus, exponent) = match text(jwk, "n") {
        Some(_) => (bytes(jwk, "n")?, bytes(jwk, "e")?),
        None => of_certificate(jwk, "n", |key| match key.parsed() {
            Ok(PublicKey::RSA(key)) => Some((key.modulus.to_vec(), key.exponent.to_vec())),
            _ => None,
        })?,
    };
    let modulus = significant(&modulus);
    match modulus.len() * 8 {
        2_048..=8_192 => Ok(DecodingKey::from_rsa_raw_components(modulus, significant(&exponent))),
        bits => Err(format!("it has {bits} bits, and an RSA key needs 2,048 to 8,192")),
    }
}

/// Providers that write a coordinate as an integer drop its leading zeros, or add a sign byte.
fn point(jwk: &Value, coordinate_bytes: usize) -> Result<DecodingKey, String> {
    if text(jwk, "x").is_none() {
        return Ok(DecodingKey::from_ec_der(&certified_point(jwk, 1 + 2 * coordinate_bytes)?));
    }
    let mut point = vec![UNCOMPRESSED];
    for name in ["x", "y"] {
        let given = bytes(jwk, name)?;
        let coordinate = significant(&given);
        let missing = coordinate_bytes.checked_sub(coordinate.len());
        point.resize(point.len() + missing.ok_or_else(|| format!("its {name} is too long for its curve"))?, 0);
        point.extend_from_slice(coordinate);
    }
    Ok(DecodingKey::from_ec_der(&point))
}

fn ed25519(jwk: &Value) -> Result<DecodingKey, String> {
    let point = if text(jwk, "x").is_some() { bytes(jwk, "x")? } else { certified_point(jwk, ED25519_BYTES)? };
    if point.len() != ED25519_BYTES {
        return Err(format!("its x has {} bytes instead of {ED25519_BYTES}", point.len()));
    }
    Ok(DecodingKey::from_ed_der(&point))
}

fn certified_point(jwk: &Value, point_bytes: usize) -> Result<Vec<u8>, String> {
    of_certificate(jwk, "x", |key| {
        Some(key.subject_public_key.data.to_vec()).filter(|point| point.len() == point_bytes)
    })
}

/// Reads a key that lacks the member `missing` from its certificate. The JWKS vouches for the key, so the chain is not checked.
fn of_certificate<T>(
    jwk: &Value,
    missing: &str,
    read: impl FnOnce(&SubjectPublicKeyInfo<'_>) -> Option<T>,
) -> Result<T, String> {
    let encoded = jwk["x5c"][0].as_str().ok_or_else(|| format!("it has neither {missing} nor x5c"))?;
    let der = decoded(encoded).unwrap_or_default();
    let key =
        x509_parser::parse_x509_certificate(&der).ok().and_then(|(_, certificate)| read(certificate.public_key()));
    key.ok_or_else(|| "its x5c does not start with a certificate for a key of its type".to_owned())
}

/// An empty member counts as absent.
fn text<'a>(jwk: &'a Value, name: &str) -> Option<&'a str> {
    jwk[name].as_str().filter(|value| !value.is_empty())
}

fn bytes(jwk: &Value, name: &str) -> Result<Vec<u8>, String> {
    text(jwk, name).and_then(decoded).ok_or_else(|| format!("its {name} is missing or is not Base64"))
}

/// Takes both alphabets of Base64, with or without padding and line breaks.
fn decoded(encoded: &str) -> Option<Vec<u8>> {
    let bare = encoded.replace(|c: char| c.is_ascii_whitespace(), "").replace('+', "-").replace('/', "_");
    URL_SAFE_NO_PAD.decode(bare.trim_end_matches('=')).ok()
}

fn significant(integer: &[u8]) -> &[u8] {
    &integer[integer.iter().take_while(|byte| **byte == 0).count()..]
}

/// Bounds what a JWKS can write to the log.
const NAMED_MAX: usize = 32;
const QUOTED_CHARS_MAX: usize = 256;
/// The starts of the names of RFC 7518, 4.1 that take a public key.
const ENCRYPTIONS: [&str; 3] = ["RSA1_5", "RSA-OAEP", "ECDH-"];
/// The first byte of a point with both coordinates.
const UNCOMPRESSED: u8 = 4;
const ED25519_BYTES: usize = 32;
