//! Basic authentication (RFC 7617), for senders that cannot ask for a token. All requests with one user and password share
//! a session, so that they share its Kafka connections too.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use axum::http::{HeaderMap, StatusCode, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::error::{ApiError, Result};
use crate::sessions::{Credentials, Token};
use crate::upstream::Login;
use crate::{Console, LOGIN_BYTES_MAX, TOKEN_REFUSED, acquire, too_many_logins};

/// The session of a request, by token or by password. The login is `None` on a console without logins.
pub(super) async fn session(
    console: &Arc<Console>,
    peer: SocketAddr,
    headers: &HeaderMap,
) -> Result<(Token, Option<Login>)> {
    if !console.upstream.needs_login() {
        return Ok((Token::default(), None));
    }
    let found = match credentials(headers) {
        Some(credentials) => Some(by_password(console, peer, credentials).await?),
        None => console.session_of(peer, headers).await?,
    };
    let message = match console.access_token(headers) {
        Some(_) => TOKEN_REFUSED,
        None => "send a user and password with Basic authentication, or a token from POST /api/v1/login",
    };
    let (token, login) = found.ok_or_else(|| ApiError::new(StatusCode::UNAUTHORIZED, message))?;
    Ok((token, Some(login)))
}

/// A known password is accepted at once, which also tells a caller that any other is wrong. To keep guessing as slow as at
/// `POST login`, the look-up needs a free attempt, and a miss holds that attempt to its end even if the caller hangs up.
async fn by_password(console: &Arc<Console>, peer: SocketAddr, credentials: Credentials) -> Result<(Token, Login)> {
    let attempt = {
        let mut sessions = console.sessions();
        let attempt = sessions.begin_login(peer.ip()).ok_or_else(too_many_logins)?;
        if let Some(found) = sessions.find_by_password(&credentials, Instant::now()) {
            return Ok(found);
        }
        attempt
    };

    let console = Arc::clone(console);
    let task = tokio::spawn(async move {
        let (_attempt, permit) = (attempt, acquire(&console.logins).await?);
        let log_in = async move |console: &Console| {
            // Many hosts with one password arrive together after a restart.
            let found = console.sessions().find_by_password(&credentials, Instant::now());
            if let Some(found) = found {
                return Ok(found);
            }
            let (token, login) = console.start_session(peer, &credentials.user, &credentials.password).await?;
            console.sessions().remember_password(credentials, token.clone());
            Ok((token, login))
        };
        console.on_own_thread(permit, log_in).await
    });
    task.await.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?
}

fn credentials(headers: &HeaderMap) -> Option<Credentials> {
    let value = headers.get(header::AUTHORIZATION).filter(|value| value.len() <= LOGIN_BYTES_MAX)?.to_str().ok()?;
    let (_, encoded) = value.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("Basic"))?;
    let pair = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (user, password) = pair.split_once(':')?;
    Some(Credentials { user: user.to_owned(), password: password.to_owned() })
}
