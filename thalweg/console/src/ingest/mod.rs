//! `POST ingest/TOPIC`: stores each JSON value of the body as a record (docs/reference/http-api.md).
//!
//! Log shippers repeat a request after the statuses 408, 429 and 5xx, and most of them drop its records after any other
//! error. So a fault that may pass must have one of those statuses, and one bad record must not cost the others.
//! A retry repeats what was stored, so quota and memory refuse a request only before its first record is sent.

mod admission;
mod arrival;
mod basic_login;
mod body;
mod connections;
mod intake;
mod memory;
mod report;
mod store;
mod writes;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use thalweg_model::TopicName;

use self::admission::Source;
use self::arrival::Arrival;
use self::body::Encoding;
pub(crate) use self::intake::Intake;
use self::intake::{Post, Refused};
use self::report::Report;
use self::store::Target;
pub use self::writes::Writes;
use crate::call::Input;
use crate::command_line::CommandLine;
use crate::error::{ApiError, Result};
use crate::sessions::Token;
use crate::{Console, ITEMS_MAX, guard};

/// What is known of the sender so far.
struct Sender {
    peer: SocketAddr,
    /// `None` without a login.
    session: Option<(Token, String)>,
}

/// Every response of the route passes here, so that none is missing from the metrics and `doctor`.
pub(crate) async fn respond(console: Arc<Console>, peer: SocketAddr, topic: String, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let (mut sender, mut arrival) = (Sender { peer, session: None }, Arrival::new(body));
    let result = ingest(&console, &mut sender, &topic, &head, &mut arrival).await;
    arrival.discard();

    let stored_bytes = result.as_ref().ok().and_then(Report::stored_bytes);
    let (error, pause, mut response) = match result {
        Ok(report) => (report.error(), None, report.into_response()),
        Err(Refused { mut error, pause }) => {
            // The status of any failure without a class. The sender should keep its records.
            if error.status == StatusCode::CONFLICT {
                error.status = StatusCode::SERVICE_UNAVAILABLE;
            }
            (Some(error.message.clone()), pause, error.into_response())
        }
    };
    let status = response.status();
    if status == StatusCode::TOO_MANY_REQUESTS {
        let seconds = pause.map_or(1, |pause| pause.as_secs_f64().ceil() as u64);
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    }
    if status == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
        if let Some((token, _)) = &sender.session {
            console.sessions().end(token);
        }
    }
    if let Some(services) = &console.intake.services {
        let user = sender.session.as_ref().map(|(_, user)| user.as_str());
        // A request without a login counts only if it has stored records.
        if user.is_some() || stored_bytes.is_some() {
            let agent = head.headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or_default();
            let stored = TopicName::new(&topic).ok().zip(stored_bytes);
            services.note_sender(peer, user.unwrap_or("ANONYMOUS"), agent, stored);
        }
        let topic = if TopicName::check(&topic).is_ok() { topic.as_str() } else { "" };
        services.note_ingest(peer, user, topic, status.as_u16(), &error.unwrap_or_default());
    }
    response
}

async fn ingest(
    console: &Arc<Console>,
    sender: &mut Sender,
    topic: &str,
    head: &Parts,
    arrival: &mut Arrival,
) -> std::result::Result<Report, Refused> {
    let (host, is_https) = console.check_reach(&head.headers, &head.extensions)?;
    guard::check_origin(&head.headers, is_https)?;
    if head.method != Method::POST {
        return Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "ingest/TOPIC takes POST").into());
    }
    let (token, login) = basic_login::session(console, sender.peer, &head.headers).await?;
    sender.session = login.as_ref().map(|login| (token.clone(), login.user.clone()));
    let user = login.as_ref().map_or("ANONYMOUS", |login| &login.user);
    let (target, encoding) = (read_target(user, topic, head.uri.clone())?, Encoding::of(&head.headers)?);
    console.upstream.check_peer(login.as_ref(), sender.peer.ip())?;
    let commands = CommandLine::new("", None, &console.upstream.flags(login.as_ref(), &host)?).into_commands();

    let post = Post { token, login, target, encoding };
    console.intake.take(console, &post, arrival).await.map_err(|mut refused| {
        refused.error.message = commands.complete(&refused.error.message);
        refused
    })
}

fn read_target(user: &str, topic: &str, uri: Uri) -> Result<Target> {
    if let Err(error) = TopicName::check(topic) {
        return Err(ApiError::invalid(format!("the URL must end with the name of a topic: {error}")));
    }
    let mut parameters = Input::Query(uri).parse(ITEMS_MAX)?;
    let key = parameters.text("key")?;
    parameters.finish()?;
    if key.as_ref().is_some_and(|key| !(1..=KEY_BYTES_MAX).contains(&key.len())) {
        return Err(ApiError::invalid(format!("key must have 1 to {KEY_BYTES_MAX} bytes")));
    }
    Ok(Target { source: Source { user: user.to_owned(), topic: topic.to_owned() }, key: key.map(Bytes::from) })
}

const CHALLENGE: &str = r#"Basic realm="thalweg", charset="UTF-8""#;
/// Every record gets a copy.
const KEY_BYTES_MAX: usize = 256;
