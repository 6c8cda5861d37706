//! Loads a JWKS from its URL or file, and tells the log which keys it has.

use thalweg_model::Timestamp;
use thalweg_security::oauth::{FetchError, KeySet, TokenSource};
use tracing::{info, warn};

use crate::config::keys;
use crate::config::oauth::OAuthSettings;

#[derive(Debug)]
pub(super) struct Jwks {
    pub keys: KeySet,
    /// As the provider published it.
    pub text: String,
    /// When it came from its source.
    pub loaded_at: Timestamp,
}

impl Jwks {
    /// Blocks. The error leaves out the URL, because health shows it to users who may not read the broker's settings.
    pub(super) fn load(settings: &OAuthSettings, now: Timestamp) -> Result<Jwks, String> {
        let bearer = settings.bearer.as_ref().map(TokenSource::token).transpose();
        let bearer =
            bearer.map_err(|cause| format!("{}: {cause}", keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_TOKEN_LOCATION))?;
        let document = settings.jwks.fetch_with(bearer.as_ref()).map_err(|error| explain(settings, &error))?;
        Jwks::parse(thalweg_world::text::decode(&document).ok_or("not JSON: it is not UTF-8")?.into_owned(), now)
    }

    pub(super) fn parse(text: String, loaded_at: Timestamp) -> Result<Jwks, String> {
        Ok(Jwks { keys: KeySet::parse(text.as_bytes())?, text, loaded_at })
    }

    /// # Errors
    /// It has no key that can verify a token.
    pub(super) fn check_usable(&self) -> Result<(), String> {
        if !self.keys.is_empty() {
            return Ok(());
        }
        let dropped = self.keys.dropped().iter().take(EXPLAINED_MAX).map(ToString::to_string);
        Err(Vec::from_iter([NO_KEYS.to_owned()].into_iter().chain(dropped)).join("; "))
    }

    pub(super) fn log_changes(&self, previous: Option<&Jwks>, listener: &str) {
        let (names, earlier) = (self.keys.names(), previous.map(|previous| previous.keys.names()).unwrap_or_default());
        let withdrawn = Vec::from_iter(earlier.iter().copied().filter(|name| !names.contains(name)));
        if !withdrawn.is_empty() || names.iter().any(|name| !earlier.contains(name)) {
            let withdrawn = (!withdrawn.is_empty()).then(|| tracing::field::display(withdrawn.join(", ")));
            info!(listener, keys = %names.join(", "), withdrawn, "loaded the JWKS");
        }

        let known = previous.map(|previous| previous.keys.dropped()).unwrap_or_default();
        for key in self.keys.dropped().iter().filter(|key| !known.contains(key)) {
            if key.is_for_tokens {
                warn!(listener, cause = %key, "a key of the JWKS cannot be used, so its tokens are refused");
            } else {
                info!(listener, cause = %key, "a key of the JWKS is not for tokens");
            }
        }
    }
}

fn explain(settings: &OAuthSettings, error: &FetchError) -> String {
    let cause = error.to_string().replacen(&format!("{}: ", settings.jwks), "", 1);
    if settings.bearer.is_none() && matches!(error.status(), Some(401 | 403)) {
        return format!(
            "{cause}; if the provider wants a bearer token, set {}",
            keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_TOKEN_LOCATION
        );
    }
    cause
}

const NO_KEYS: &str = "the JWKS has no RSA, P-256, P-384 or Ed25519 signing key";
const EXPLAINED_MAX: usize = 3;
