//! A broker's state in one word.

use thalweg_client::admin::placement::{PlacedBroker, PlacementReport};

use super::obstacles::{held_by, obstacles};

/// The state of a drain comes first, because a broker that is down can be drained too.
pub fn state(report: &PlacementReport, broker: &PlacedBroker) -> &'static str {
    match broker {
        PlacedBroker { is_draining: true, .. } if held_by(report, &[broker.id]).is_empty() => "drained",
        PlacedBroker { is_draining: true, .. } if obstacles(report, &[broker.id]).is_empty() => "draining",
        PlacedBroker { is_draining: true, .. } => "drain-blocked",
        PlacedBroker { is_fenced: true, .. } => "down",
        PlacedBroker { is_stopping: true, .. } => "stopping",
        PlacedBroker { is_cordoned: true, .. } => "cordoned",
        _ => "active",
    }
}
