//! Obtains a client's access tokens.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::{Endpoint, FetchError};
use crate::Secret;
use crate::sasl::is_bearer_token;

/// Gives a token for each login. Clones share the cached token.
#[derive(Clone, Debug)]
pub struct TokenSource(Arc<Source>);

#[derive(Debug)]
struct Source {
    endpoint: Endpoint,
    /// The header with the client's id and secret. `None`: the endpoint is a file with the token.
    authorization: Option<Secret>,
    scope: Option<String>,
    cached: Mutex<Option<Cached>>,
}

#[derive(Debug)]
struct Cached {
    outcome: Result<Secret, FetchError>,
    renews_at: Instant,
    expires_at: Instant,
}

impl TokenSource {
    /// Reads the file at each login, so another program can keep it current.
    pub fn file(path: impl Into<PathBuf>) -> TokenSource {
        let endpoint = Endpoint::token_file(path.into());
        TokenSource(Arc::new(Source { endpoint, authorization: None, scope: None, cached: Mutex::default() }))
    }

    /// Uses the client credentials grant (RFC 6749, 4.4), and renews a token after half of its lifetime.
    pub fn client_credentials(endpoint: Endpoint, client_id: &str, secret: &str, scope: Option<&str>) -> TokenSource {
        let pair = format!("{}:{}", percent_encoded(client_id), percent_encoded(secret));
        let authorization = Some(Secret::new(format!("Basic {}", STANDARD.encode(pair))));
        TokenSource(Arc::new(Source {
            endpoint,
            authorization,
            scope: scope.map(str::to_owned),
            cached: Mutex::default(),
        }))
    }

    /// Blocks for up to 5 s.
    ///
    /// # Errors
    /// No new token can be obtained, and the previous one has expired.
    pub fn token(&self) -> Result<Secret, FetchError> {
        let source = &*self.0;
        let Some(authorization) = &source.authorization else {
            return source.checked(String::from_utf8_lossy(&source.endpoint.fetch()?).trim());
        };
        // Held during the request, so that concurrent logins share it.
        let mut cached = source.cached.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let current = match cached.take() {
            Some(previous) if now < previous.renews_at => previous,
            previous => source.request(authorization, now).unwrap_or_else(|error| {
                let renews_at = Instant::now() + RETRY_DELAY;
                match previous.filter(|previous| renews_at < previous.expires_at) {
                    Some(previous) => Cached { renews_at, ..previous },
                    None => Cached { outcome: Err(error), renews_at, expires_at: now },
                }
            }),
        };
        cached.insert(current).outcome.clone()
    }

    /// Drops a token that a server has refused before its end, so that the next call gets another. Blocks like [`TokenSource::token`].
    pub fn discard(&self, refused: &Secret) {
        let mut cached = self.0.cached.lock().unwrap_or_else(PoisonError::into_inner);
        // A concurrent request may have replaced it already.
        cached.take_if(|cached| cached.outcome.as_ref().is_ok_and(|token| token.expose() == refused.expose()));
    }
}

impl Source {
    fn request(&self, authorization: &Secret, now: Instant) -> Result<Cached, FetchError> {
        let mut form = vec![("grant_type", "client_credentials")];
        form.extend(self.scope.as_deref().map(|scope| ("scope", scope)));
        let body = self.endpoint.post(authorization.expose(), form)?;
        let response: Value = serde_json::from_slice(&body).unwrap_or_default();
        let token = self.checked(response["access_token"].as_str().unwrap_or_default())?;
        let lifetime = response["expires_in"].as_u64().map_or(LIFETIME_ASSUMED, Duration::from_secs).min(LIFETIME_MAX);
        Ok(Cached { outcome: Ok(token), renews_at: now + lifetime / 2, expires_at: now + lifetime })
    }

    fn checked(&self, token: &str) -> Result<Secret, FetchError> {
        let token = is_bearer_token(token).then(|| Secret::new(token.to_owned()));
        token.ok_or_else(|| self.endpoint.error("expected one access token, without spaces or quotes"))
    }
}

fn percent_encoded(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const RETRY_DELAY: Duration = Duration::from_secs(1);
const LIFETIME_ASSUMED: Duration = Duration::from_secs(20);
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3_600);

#[cfg(test)]
mod tests {
    #[test]
    fn credentials_keep_only_unreserved_characters() {
        assert_eq!(super::percent_encoded("aZ9-._~ +*:/%é"), "aZ9-._~%20%2B%2A%3A%2F%25%C3%A9");
    }
}
