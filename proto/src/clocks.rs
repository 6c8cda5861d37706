//! Conversions between the clock messages and the model.

use std::fmt;

use thalweg_model::Timestamp;
use thalweg_model::clock::{Comparison, Standing};

use crate::v1::{ClockNode, ClockStanding, CompareClocksResponse};

impl From<Standing> for ClockStanding {
    fn from(standing: Standing) -> ClockStanding {
        match standing {
            Standing::New => ClockStanding::New,
            Standing::Steady => ClockStanding::Steady,
            Standing::Rebooted => ClockStanding::Rebooted,
            Standing::Disagrees => ClockStanding::Disagrees,
            Standing::Jumped => ClockStanding::Jumped,
        }
    }
}

impl From<ClockStanding> for Standing {
    fn from(standing: ClockStanding) -> Standing {
        match standing {
            ClockStanding::New => Standing::New,
            ClockStanding::Steady => Standing::Steady,
            ClockStanding::Rebooted => Standing::Rebooted,
            ClockStanding::Disagrees => Standing::Disagrees,
            ClockStanding::Jumped => Standing::Jumped,
        }
    }
}

impl From<Comparison> for CompareClocksResponse {
    fn from(comparison: Comparison) -> CompareClocksResponse {
        CompareClocksResponse {
            confirmed_ms: comparison.confirmed.map(|time| time.0),
            earliest_ms: comparison.earliest.map(|time| time.0),
            latest_ms: comparison.latest.map(|time| time.0),
            node_count: comparison.node_count,
            is_only_node: comparison.is_only_node,
            ..CompareClocksResponse::default()
        }
    }
}

impl From<&CompareClocksResponse> for Comparison {
    fn from(response: &CompareClocksResponse) -> Comparison {
        Comparison {
            confirmed: response.confirmed_ms.map(Timestamp),
            earliest: response.earliest_ms.map(Timestamp),
            latest: response.latest_ms.map(Timestamp),
            node_count: response.node_count,
            is_only_node: response.is_only_node,
        }
    }
}

impl fmt::Display for ClockNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.broker_id {
            0.. => write!(f, "broker {}", self.broker_id),
            _ => write!(f, "coordinator {}", self.coordinator_id),
        }
    }
}
