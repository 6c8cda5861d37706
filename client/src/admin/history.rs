//! Throughput and group lag over time, for the partitions that one Thalweg broker leads.

use std::collections::BTreeMap;

use thalweg_inspect::history::{GroupLag, ThroughputSample};
use thalweg_inspect::typed;
use thalweg_model::NodeId;

use super::Admin;
use crate::error::Result;

impl Admin {
    /// The last hour, oldest first.
    ///
    /// # Errors
    /// The broker does not respond, denies the request, or keeps no history.
    pub async fn throughput_history(&self, node: NodeId) -> Result<Vec<ThroughputSample>> {
        self.inspect::<typed::Throughput>(node, "", format!("broker {node}")).await
    }

    /// By Unix time in milliseconds. A broker starts to sample lag at the first request for it.
    ///
    /// # Errors
    /// As [`Admin::throughput_history`].
    pub async fn lag_history(&self, node: NodeId, group_id: &str) -> Result<BTreeMap<i64, GroupLag>> {
        self.inspect::<typed::LagHistory>(node, group_id, format!("broker {node}")).await
    }

    /// By group; at most a few seconds old.
    ///
    /// # Errors
    /// As [`Admin::throughput_history`].
    pub async fn group_lags(&self, node: NodeId) -> Result<BTreeMap<String, GroupLag>> {
        self.inspect::<typed::Lags>(node, "", format!("broker {node}")).await
    }
}
