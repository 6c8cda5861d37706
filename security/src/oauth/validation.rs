//! Validates a JWT against an issuer's public keys. Keys and URLs in the token's own header are never used.

use std::time::Duration;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Validation};
use serde_json::Value;
use thiserror::Error;

/// The signing keys of a JWKS (RFC 7517).
#[derive(Debug, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// Follows from the key, so that a token cannot choose how the key is interpreted.
    algorithms: Vec<Algorithm>,
    public: DecodingKey,
}

/// What a token must claim.
#[derive(Clone, Debug)]
pub struct TokenRules {
    /// `None`: any.
    pub issuer: Option<String>,
    /// The token must name one of these. If there are none, the claim is not checked.
    pub audiences: Vec<String>,
    /// The claim with the user's name.
    pub user_claim: String,
    pub clock_skew: Duration,
}

/// A valid token.
#[derive(Debug, PartialEq, Eq)]
pub struct Grant {
    pub user: String,
    /// How long the token stays valid, including the allowed clock skew. Above zero.
    pub lifetime: Duration,
}

/// Why a token is refused. No variant quotes the token.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum TokenError {
    #[error("the token is malformed or unsigned, or its algorithm is not supported")]
    Malformed,
    #[error("the token's algorithm does not fit its key; HMAC is never accepted")]
    WrongAlgorithm,
    #[error("the token's key is not in the JWKS")]
    UnknownKey,
    #[error("the token's signature is wrong")]
    WrongSignature,
    #[error("the token's issuer does not match sasl.oauthbearer.expected.issuer")]
    WrongIssuer,
    #[error("the token's audience does not match sasl.oauthbearer.expected.audience")]
    WrongAudience,
    #[error("the token has expired, or has no valid exp claim")]
    Expired,
    #[error("the token is not valid yet; check the clocks")]
    NotYetValid,
    #[error("the claim of sasl.oauthbearer.sub.claim.name must be one line of 1 to 255 bytes")]
    NoUser,
}

impl KeySet {
    /// Skips encryption keys, shared secrets and keys of unsupported types.
    ///
    /// # Errors
    /// The text is not a JWKS.
    pub fn parse(json: &[u8]) -> Result<KeySet, String> {
        let document: Value = serde_json::from_slice(json).map_err(|error| format!("not JSON: {error}"))?;
        let keys = document["keys"].as_array().ok_or("not a JWKS: it has no list named \"keys\"")?;
        Ok(KeySet(keys.iter().filter_map(Key::parse).collect()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `now` counts from the Unix epoch.
    ///
    /// # Errors
    /// The client's fault, but [`TokenError::UnknownKey`] may also mean that this set is out of date.
    pub fn validate(&self, token: &str, rules: &TokenRules, now: Duration) -> Result<Grant, TokenError> {
        let claims = self.verified_claims(token, rules)?;
        let time = |value: &Value| Duration::try_from_secs_f64(value.as_f64()?).ok();
        let end = time(&claims["exp"]).ok_or(TokenError::Expired)?.saturating_add(rules.clock_skew);
        if end <= now {
            return Err(TokenError::Expired);
        }
        if claims.get("nbf").is_some_and(|start| time(start).is_none_or(|start| start > now + rules.clock_skew)) {
            return Err(TokenError::NotYetValid);
        }
        let user = claims[&rules.user_claim].as_str().unwrap_or_default();
        if user.trim().is_empty() || user.len() > USER_BYTES_MAX || user.contains(char::is_control) {
            return Err(TokenError::NoUser);
        }
        Ok(Grant { user: user.to_owned(), lifetime: end - now })
    }

    fn verified_claims(&self, token: &str, rules: &TokenRules) -> Result<Value, TokenError> {
        super::signatures::install();
        let header = jsonwebtoken::decode_header(token).map_err(|_| TokenError::Malformed)?;
        if AlgorithmFamily::Hmac.algorithms().contains(&header.alg) {
            return Err(TokenError::WrongAlgorithm);
        }
        let named = self.0.iter().filter(|key| header.kid.is_none() || key.id == header.kid);
        let mut outcome = Err(named.clone().next().map_or(TokenError::UnknownKey, |_| TokenError::WrongAlgorithm));
        for key in named.filter(|key| key.algorithms.contains(&header.alg)).take(KEYS_TRIED_MAX) {
            let decoded = jsonwebtoken::decode::<Value>(token, &key.public, &rules.validation(header.alg));
            outcome = decoded.map(|token| token.claims).map_err(|error| refusal(error.kind()));
            if outcome != Err(TokenError::WrongSignature) {
                break;
            }
        }
        outcome
    }
}

impl Key {
    fn parse(jwk: &Value) -> Option<Key> {
        let text = |name: &str| jwk[name].as_str();
        let may_verify = jwk["key_ops"].as_array().is_none_or(|uses| uses.iter().any(|one| one == "verify"));
        if !may_verify || text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let point = || DecodingKey::from_ec_components(text("x")?, text("y")?).ok();
        let (mut algorithms, public) = match (text("kty")?, text("crv")) {
            ("RSA", _) => {
                let public = DecodingKey::from_rsa_components(text("n")?, text("e")?).ok()?;
                (AlgorithmFamily::Rsa.algorithms().to_vec(), public)
            }
            ("EC", Some("P-256")) => (vec![Algorithm::ES256], point()?),
            ("EC", Some("P-384")) => (vec![Algorithm::ES384], point()?),
            ("OKP", Some("Ed25519")) => (vec![Algorithm::EdDSA], DecodingKey::from_ed_components(text("x")?).ok()?),
            _ => return None,
        };
        algorithms
            .retain(|algorithm| text("alg").is_none_or(|only| only.parse::<Algorithm>().ok() == Some(*algorithm)));
        (!algorithms.is_empty()).then(|| Key { id: text("kid").map(str::to_owned), algorithms, public })
    }
}

impl TokenRules {
    /// Leaves out the times, for which the library would read the system's clock.
    fn validation(&self, algorithm: Algorithm) -> Validation {
        let mut validation = Validation::new(algorithm);
        validation.validate_exp = false;
        validation.required_spec_claims.clear();
        if let Some(issuer) = &self.issuer {
            validation.set_issuer(&[issuer]);
            validation.required_spec_claims.insert("iss".to_owned());
        }
        validation.validate_aud = !self.audiences.is_empty();
        if validation.validate_aud {
            validation.set_audience(&self.audiences);
            validation.required_spec_claims.insert("aud".to_owned());
        }
        validation
    }
}

fn refusal(kind: &ErrorKind) -> TokenError {
    match kind {
        ErrorKind::InvalidSignature => TokenError::WrongSignature,
        ErrorKind::InvalidIssuer => TokenError::WrongIssuer,
        ErrorKind::MissingRequiredClaim(claim) if claim == "iss" => TokenError::WrongIssuer,
        ErrorKind::InvalidAudience | ErrorKind::MissingRequiredClaim(_) => TokenError::WrongAudience,
        _ => TokenError::Malformed,
    }
}

/// Bounds the work for a token without a key id.
const KEYS_TRIED_MAX: usize = 4;
const USER_BYTES_MAX: usize = 255;
