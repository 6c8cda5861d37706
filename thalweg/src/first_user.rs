//! Creates the user `admin` from `security.bootstrap.password.file`.

use std::time::Duration;

use anyhow::{Result, anyhow};
use thalweg_broker::Broker;
use thalweg_model::ErrorCode;
use tracing::warn;

use crate::cli::security::{ADMIN, read_password};

/// Does nothing once the cluster has had a user, so a restart undoes neither a new password nor a deletion.
///
/// # Errors
/// The file is needed and cannot be read.
pub async fn create(broker: Option<&Broker>) -> Result<()> {
    let Some(services) = broker.map(Broker::services) else { return Ok(()) };
    let (path, _) = services.config.properties.text(PROPERTY).unwrap_or_default();
    while !path.is_empty() && !services.has_had_users() {
        let password = read_password(path.as_ref()).map_err(|error| anyhow!("{PROPERTY}: {error}"))?;
        match services.create_first_user(ADMIN, &password).await {
            Ok(()) => break,
            Err((ErrorCode::UnsupportedVersion, cause)) => {
                warn!(cause, "the user {ADMIN} cannot be created; the next start tries again");
                break;
            }
            Err((_, cause)) => warn!(cause, "the user {ADMIN} cannot be created yet; retrying"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

const PROPERTY: &str = "security.bootstrap.password.file";
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
