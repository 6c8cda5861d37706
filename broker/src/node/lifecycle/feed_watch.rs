//! Tells [`FeedLag`](crate::machine::node::feed_lag::FeedLag) of each heartbeat, and reports what it decides.

use tracing::{error, info, warn};

use crate::api::services::Services;
use crate::machine::node::feed_lag::FeedState;

/// `feed_index` is from the heartbeat's response, if there was one.
pub(super) fn update(services: &Services, feed_index: Option<u64>) {
    // Requests are authorized with this image, also while its logs are still being created.
    let index = services.next_image().index;
    let (change, lag) = services.feed_lag.update(|machine| {
        if let Some(feed_index) = feed_index {
            machine.heard(services.clock.mono(), feed_index);
        }
        (machine.received(index), machine.lag())
    });
    let lag_seconds = lag.as_secs();
    services.metrics.metadata_lag_seconds.set(i64::try_from(lag_seconds).unwrap_or(i64::MAX));
    match change {
        None => {}
        Some(FeedState::Current) => info!(index, "this broker's metadata is current again"),
        Some(FeedState::Behind) => warn!(
            index,
            feed_index,
            lag_seconds,
            "this broker's metadata is behind the coordinators'; at metadata.max.lag.ms it stops serving"
        ),
        Some(FeedState::Stopped) => error!(
            index,
            feed_index,
            lag_seconds,
            "this broker's metadata is older than metadata.max.lag.ms, so it serves no client until it has caught up; \
             check its disks and its network path to the coordinators, or restart it"
        ),
    }
}
