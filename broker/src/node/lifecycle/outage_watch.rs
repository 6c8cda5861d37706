//! Tells [`FollowerLease`](crate::machine::replication::follower_lease::FollowerLease) of each heartbeat.

use std::time::Duration;

use thalweg_model::MonoTime;
use thalweg_proto::v1::BrokerHeartbeatResponse;

use crate::api::services::Services;
use crate::cluster::coordinator_client::CoordinatorError;
use crate::config::keys;
use crate::machine::replication::follower_lease::Renewal;

/// Comes after the lease and the metadata lag have taken `answer`. The heartbeat left no earlier than `sent`.
pub(super) fn update(services: &Services, sent: MonoTime, answer: &Result<BrokerHeartbeatResponse, CoordinatorError>) {
    let lag = Duration::from_millis(services.metadata_lag().lag_ms);
    let outage_max = services.config.properties.read(keys::METADATA_MAX_LAG_MS).saturating_sub(lag);
    let mut lease = services.lease.followers();
    if services.disks.is_withdrawn() || services.feed_lag.has_stopped() {
        return lease.fenced();
    }

    match answer {
        Ok(answer) if services.may_lead() => {
            lease.renewed(Renewal { sent, lease_time: Duration::from_millis(answer.lease_ms.into()), outage_max });
        }
        Err(CoordinatorError::Unavailable { .. } | CoordinatorError::Unknown { .. }) => {
            lease.unanswered();
            services.lease_rounds.notify_one();
        }
        Ok(_) | Err(CoordinatorError::Refused { .. } | CoordinatorError::Foreign { .. }) => lease.fenced(),
    }
}
