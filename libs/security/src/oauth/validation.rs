//! Validates a JWT against an issuer's public keys. Keys and URLs in the token's own header are never used.

use std::fmt;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, AlgorithmFamily, Validation};
use serde_json::Value;
use thiserror::Error;

use super::groups::{ClaimedGroups, groups};
use super::key_set::{DroppedKey, KeySet, quoted};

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
    #[error(
        "the token's user is reserved for a login by password or certificate; if the provider's user may have \
         its rights, set sasl.oauthbearer.allow.reserved.names=true"
    )]
    ReservedName,
}

/// A [`TokenError`] with the values behind it. They come from the JWKS or from claims that the issuer has signed, so a
/// stranger cannot choose them, and they do not suffice to log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRefusal {
    pub error: TokenError,
    detail: Option<String>,
    /// No [`TokenError`] describes that cause, so the detail stands alone.
    is_about_groups: bool,
}

impl KeySet {
    /// `now` counts from the Unix epoch.
    ///
    /// # Errors
    /// The client's fault, but [`TokenError::UnknownKey`] may also mean that this set is out of date.
    pub fn validate(&self, token: &str, rules: &TokenRules, now: Duration) -> Result<Grant, TokenError> {
        self.check(token, rules, now).map_err(|refusal| refusal.error)
    }

    /// [`KeySet::validate`], with a refusal that is meant for the server's log.
    pub fn check(&self, token: &str, rules: &TokenRules, now: Duration) -> Result<Grant, TokenRefusal> {
        self.check_member(token, rules, None, now).map(|(grant, _)| grant)
    }

    /// [`KeySet::check`], with the groups in `groups_claim` if that is given.
    pub fn check_member(
        &self,
        token: &str,
        rules: &TokenRules,
        groups_claim: Option<&str>,
        now: Duration,
    ) -> Result<(Grant, Option<ClaimedGroups>), TokenRefusal> {
        let claims = self.signed_claims(token).map_err(|error| TokenRefusal {
            error,
            detail: self.dropped_key_of(token).map(ToString::to_string),
            is_about_groups: false,
        })?;
        let grant = rules.check(&claims, now)?;
        let refusal =
            |detail| TokenRefusal { error: TokenError::Malformed, detail: Some(detail), is_about_groups: true };
        Ok((grant, groups_claim.map(|claim| groups(&claims, claim)).transpose().map_err(refusal)?))
    }

    fn signed_claims(&self, token: &str) -> Result<Value, TokenError> {
        super::signatures::install();
        let header = jsonwebtoken::decode_header(token).map_err(|_| TokenError::Malformed)?;
        if AlgorithmFamily::Hmac.algorithms().contains(&header.alg) {
            return Err(TokenError::WrongAlgorithm);
        }

        // An empty id counts as absent, as it does in the JWKS.
        let id = header.kid.as_deref().filter(|id| !id.is_empty());
        let named = self.keys.iter().filter(|key| id.is_none() || key.id.as_deref() == id);
        let mut outcome = Err(named.clone().next().map_or(TokenError::UnknownKey, |_| TokenError::WrongAlgorithm));
        for key in named.filter(|key| key.algorithms.contains(&header.alg)).take(KEYS_TRIED_MAX) {
            let decoded = jsonwebtoken::decode::<Value>(token, &key.public, &signature_only(header.alg));
            outcome = decoded.map(|token| token.claims).map_err(|error| match error.kind() {
                ErrorKind::InvalidSignature => TokenError::WrongSignature,
                _ => TokenError::Malformed,
            });
            if outcome != Err(TokenError::WrongSignature) {
                break;
            }
        }
        outcome
    }

    /// Reads the header itself, because the library cannot read one with an algorithm that it lacks.
    fn dropped_key_of(&self, token: &str) -> Option<&DroppedKey> {
        let header: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').next()?).ok()?).ok()?;
        let id = Some(header["kid"].as_str()?);
        let is_usable = self.keys.iter().any(|key| key.id.as_deref() == id);
        self.dropped.iter().find(|key| key.id.as_deref() == id && !is_usable)
    }
}

impl TokenRules {
    /// The signature of `claims` must have been verified.
    fn check(&self, claims: &Value, now: Duration) -> Result<Grant, TokenRefusal> {
        let refusal = |error, detail| TokenRefusal { error, detail: Some(detail), is_about_groups: false };
        let shown = |name: &str| match claims.get(name) {
            Some(value) => format!("its {name} is {}", quoted(value)),
            None => format!("it has no {name}"),
        };

        for (name, expected, error) in [
            ("iss", self.issuer.as_slice(), TokenError::WrongIssuer),
            ("aud", self.audiences.as_slice(), TokenError::WrongAudience),
        ] {
            let values = claims[name].as_array().map_or(std::slice::from_ref(&claims[name]), Vec::as_slice);
            if !expected.is_empty() && !values.iter().any(|value| expected.iter().any(|one| value == one)) {
                let setting = quoted(&expected.join(",").into());
                return Err(refusal(error, format!("{}, and the setting is {setting}", shown(name))));
            }
        }

        let time = |value: &Value| Duration::try_from_secs_f64(value.as_f64()?).ok();
        let untimely =
            |error, name: &str| refusal(error, format!("{}, and the time is {}", shown(name), now.as_secs()));
        let end = time(&claims["exp"]).map(|end| end.saturating_add(self.clock_skew)).filter(|end| *end > now);
        let end = end.ok_or_else(|| untimely(TokenError::Expired, "exp"))?;
        if claims.get("nbf").is_some_and(|start| time(start).is_none_or(|start| start > now + self.clock_skew)) {
            return Err(untimely(TokenError::NotYetValid, "nbf"));
        }

        let user = claims[&self.user_claim].as_str().unwrap_or_default();
        if user.trim().is_empty() || user.len() > USER_BYTES_MAX || user.contains(char::is_control) {
            return Err(refusal(TokenError::NoUser, shown(&self.user_claim)));
        }
        Ok(Grant { user: user.to_owned(), lifetime: end - now })
    }
}

impl TokenRefusal {
    /// `user` is that of a valid token.
    pub fn reserved_name(user: &str) -> TokenRefusal {
        let detail = Some(format!("it is {}", quoted(&user.into())));
        TokenRefusal { error: TokenError::ReservedName, detail, is_about_groups: false }
    }
}

impl fmt::Display for TokenRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.detail {
            Some(detail) if self.is_about_groups => f.write_str(detail),
            Some(detail) => write!(f, "{}: {detail}", self.error),
            None => fmt::Display::fmt(&self.error, f),
        }
    }
}

impl std::error::Error for TokenRefusal {}

/// The library would read the system's clock for the times, and would not say which issuer or audience it saw.
fn signature_only(algorithm: Algorithm) -> Validation {
    let mut validation = Validation::new(algorithm);
    validation.validate_exp = false;
    validation.validate_aud = false;
    validation.required_spec_claims.clear();
    validation
}

/// Bounds the work for a token without a key id.
const KEYS_TRIED_MAX: usize = 4;
const USER_BYTES_MAX: usize = 255;
