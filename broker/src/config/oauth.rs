//! The OAUTHBEARER settings of a listener, under Kafka's names (KIP-768).

use std::time::Duration;

use thalweg_security::oauth::{Endpoint, TokenRules, TokenSource};

use super::key::{Key, Text};
use super::{Properties, keys};

#[derive(Debug)]
pub(crate) struct OAuthSettings {
    pub jwks: Endpoint,
    /// The broker's own token for `jwks`.
    pub bearer: Option<TokenSource>,
    pub refresh_interval: Duration,
    /// `None`: the keys are not stored, because they are in a file or the operator does not want it.
    pub stored_age_max: Option<Duration>,
    pub rules: TokenRules,
    pub groups_claim: Option<String>,
}

impl OAuthSettings {
    /// # Errors
    /// The settings are incomplete; says how to fix them.
    pub(crate) fn of(properties: &Properties, listener: &str) -> Result<OAuthSettings, String> {
        let properties = properties.of_listener(listener);
        let text = |key: Key<Text>| Some(properties.read(key)).filter(|value| !value.is_empty());
        let url =
            text(JWKS_URL).ok_or_else(|| format!("OAUTHBEARER needs the issuer's public keys; set {JWKS_URL}"))?;
        let mut jwks: Endpoint = url.parse()?;
        if let Some(ca) = text(JWKS_CA) {
            jwks = jwks.with_ca(ca.as_ref()).map_err(|cause| format!("{JWKS_CA}: {cause}"))?;
        }
        let bearer = text(JWKS_TOKEN).map(|file| bearer_for(&jwks, file)).transpose()?;
        let stored_age_max = Some(properties.read(keys::SASL_OAUTHBEARER_JWKS_STORED_MAX_AGE_MS))
            .filter(|age| !age.is_zero() && !jwks.is_file());
        // The stored keys must be renewed before they get too old.
        let refresh_interval = properties.read(keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS);
        let refresh_interval = stored_age_max.map_or(refresh_interval, |age| refresh_interval.min(age / 2));

        let audiences = text(keys::SASL_OAUTHBEARER_EXPECTED_AUDIENCE).unwrap_or_default().split(',').map(str::trim);
        let rules = TokenRules {
            issuer: text(keys::SASL_OAUTHBEARER_EXPECTED_ISSUER).map(str::to_owned),
            audiences: audiences.filter(|audience| !audience.is_empty()).map(str::to_owned).collect(),
            user_claim: text(USER_CLAIM)
                .ok_or_else(|| format!("{USER_CLAIM} must name a claim, such as sub"))?
                .to_owned(),
            clock_skew: Duration::from_secs(properties.read(keys::SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS)),
        };
        for (claim, is_missing, is_allowed) in [
            ("issuer", rules.issuer.is_none(), keys::SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER),
            ("audience", rules.audiences.is_empty(), keys::SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE),
        ] {
            if is_missing && !properties.read(is_allowed) {
                return Err(format!("OAUTHBEARER would accept tokens of any {claim}; set {PREFIX}expected.{claim}"));
            }
        }
        let groups_claim = text(keys::SASL_OAUTHBEARER_GROUPS_CLAIM_NAME).map(str::to_owned);
        Ok(OAuthSettings { jwks, bearer, refresh_interval, stored_age_max, rules, groups_claim })
    }
}

fn bearer_for(jwks: &Endpoint, file: &str) -> Result<TokenSource, String> {
    if jwks.is_file() || jwks.is_unprotected() {
        return Err(format!("{JWKS_TOKEN} needs an https: URL in {JWKS_URL}, so that the token is sent encrypted"));
    }
    let source = TokenSource::file(file);
    source.token().map_err(|cause| format!("{JWKS_TOKEN}: {cause}"))?;
    Ok(source)
}

/// Checks the syntax of this module's properties. The error is what was expected.
pub(super) fn check(key: &str, value: &str) -> Result<(), String> {
    if key == JWKS_URL.name() && !value.is_empty() { value.parse::<Endpoint>().map(drop) } else { Ok(()) }
}

pub(super) const PREFIX: &str = "sasl.oauthbearer.";
const JWKS_URL: Key<Text> = keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_URL;
const JWKS_CA: Key<Text> = keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_CA_LOCATION;
const JWKS_TOKEN: Key<Text> = keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_TOKEN_LOCATION;
const USER_CLAIM: Key<Text> = keys::SASL_OAUTHBEARER_SUB_CLAIM_NAME;
