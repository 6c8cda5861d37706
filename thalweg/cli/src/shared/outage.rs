//! Keeps a command waiting while brokers or coordinators restart, and ends a wait that leads nowhere.

use std::time::{Duration, Instant};

use thalweg_admin::failure::Failure;
use thalweg_client::{Client, ClientError};
use thalweg_model::ErrorCode;

use super::output::note;

/// Repeats a failed read. There is no limit while a broker answers that the coordinators are away.
///
/// # Errors
/// The cluster does not support or allow the read, or it has failed in other ways for a minute.
pub(crate) async fn read_with_retries<T, F>(read: impl Fn() -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let (mut failing_since, mut reported) = (None::<Instant>, String::new());
    loop {
        let error = match read().await {
            result @ (Ok(_) | Err(ClientError::UnsupportedApi { .. })) => return result,
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => return Err(error),
            Err(error) => error,
        };

        if error.code() == Some(ErrorCode::RequestTimedOut) {
            failing_since = None;
        } else if failing_since.get_or_insert_with(Instant::now).elapsed() > FAILURE_DURATION_MAX {
            return Err(error);
        }

        let line = format!("still waiting: {error}");
        if line != reported {
            note(&line);
            reported = line;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// For a reader of `topic` that has had no record since `since`, and has not reached its end.
///
/// # Errors
/// The topic was deleted, or the silence has lasted for [`SILENCE_MAX`].
pub(crate) async fn check_silence(client: &Client, topic: &str, since: Instant) -> Result<(), Failure> {
    if let Err(ClientError::UnknownTopic { .. }) = client.topic(topic, false).await {
        return Err(Failure::not_found(format!("topic {topic} was deleted before it was read to the end")));
    }
    if since.elapsed() < SILENCE_MAX {
        return Ok(());
    }
    let seconds = SILENCE_MAX.as_secs();
    Err(Failure::no_cluster(format!("no record arrived for {seconds} s; see `thalweg cluster health`")))
}

pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(60);
const FAILURE_DURATION_MAX: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
