//! Ends a connection that is older than the broker's latest fencing (REPLICATION B11).
//!
//! The client may have repeated its requests elsewhere long ago. The coordinators refuse those that are forwarded.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use thalweg_proto::stamp::Stamp;
use thalweg_wire::Api;
use tokio_util::sync::CancellationToken;

use super::Connection;
use crate::api::services::Services;

impl Connection {
    /// Whether the stamp is outdated, and the request would change a partition without showing it to the coordinators.
    ///
    /// The broker learns of its fencing before its next lease. A handler that waits checks again, in `Services::led_partition`.
    pub(super) fn is_late_write(&self, api: Option<Api>) -> bool {
        let is_write = matches!(
            api,
            Some(Api::Produce | Api::DeleteRecords | Api::WriteTxnMarkers | Api::ShareFetch | Api::ShareAcknowledge)
        );
        is_write && self.stamp.is_some_and(|stamp| self.services.coordinators.fencing.is_past(stamp))
    }
}

/// Also ends an idle connection, whose next change would otherwise fail, however much later it comes.
pub(super) async fn stop_when_outdated(
    services: Arc<Services>,
    stamp: Option<Stamp>,
    stop: &CancellationToken,
) -> Infallible {
    if let Some(stamp) = stamp {
        services.coordinators.fencing.until_past(stamp).await;
        tokio::time::sleep(READING_TIME).await;
        stop.cancel();
    }
    std::future::pending().await
}

/// A client that has just connected can still find the leaders.
const READING_TIME: Duration = Duration::from_secs(1);
