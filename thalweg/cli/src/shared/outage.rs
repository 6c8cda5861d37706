//! Keeps a command waiting while brokers or coordinators restart.

use std::time::{Duration, Instant};

use thalweg_client::ClientError;
use thalweg_model::ErrorCode;

use super::output::note;

/// Repeats a failed read. There is no limit while a broker answers that the coordinators are away.
///
/// # Errors
/// The cluster does not support or allow the read, or it has failed in other ways for a minute.
pub async fn read_with_retries<T, F>(read: impl Fn() -> F) -> Result<T, ClientError>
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

const FAILURE_DURATION_MAX: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
