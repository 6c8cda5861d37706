//! The bytes per second that clients write and read, as brokers measure them.

use std::collections::BTreeMap;

use thalweg_client::ClientError;
use thalweg_client::admin::Admin;
use thalweg_common::format::bytes;
use thalweg_model::{ErrorCode, NodeId};

use crate::Notes;

/// The traffic of the partitions that are in use, by topic and index.
#[derive(Debug, Default)]
pub struct Traffic {
    flows: BTreeMap<(String, i32), Flow>,
    /// A broker is too old to measure it.
    has_gap: bool,
}

/// Bytes per second, of the last minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flow {
    pub bytes_in: u64,
    pub bytes_out: u64,
}

impl Traffic {
    /// Asks each of these brokers for what it leads. One that is too old to know leaves its part unknown, and is named.
    ///
    /// # Errors
    /// A broker that does not answer.
    pub async fn ask(
        admin: &Admin,
        brokers: impl Iterator<Item = NodeId>,
        notes: &mut Notes,
    ) -> Result<Traffic, ClientError> {
        let mut traffic = Traffic::default();
        for broker in brokers {
            let report = match admin.traffic(broker).await {
                Err(
                    ClientError::UnsupportedApi { .. } | ClientError::Broker { code: ErrorCode::InvalidRequest, .. },
                ) => {
                    notes.push(format!("broker {broker} does not measure its traffic"));
                    traffic.has_gap = true;
                    continue;
                }
                report => report?,
            };
            for one in report.partitions {
                let flow = Flow { bytes_in: one.bytes_in, bytes_out: one.bytes_out };
                traffic.flows.insert((one.topic, one.partition), flow);
            }
        }
        Ok(traffic)
    }

    /// Of all partitions together.
    pub fn sum(&self) -> Flow {
        self.flows.values().fold(Flow::default(), |sum, flow| sum.plus(*flow))
    }

    pub fn of(&self, topic: &str, partition: i32) -> Flow {
        self.flows.get(&(topic.to_owned(), partition)).copied().unwrap_or_default()
    }

    /// Whether a new leader has yet to measure a partition. It lists that with two zeros, and leaves idle ones out.
    pub fn is_measuring(&self) -> bool {
        self.flows.values().any(|flow| *flow == Flow::default())
    }

    /// Takes the unmeasured partitions of the topics that are `is_new` for idle.
    pub fn ignore_unmeasured(&mut self, is_new: impl Fn(&str) -> bool) {
        self.flows.retain(|(topic, _), flow| *flow != Flow::default() || !is_new(topic));
    }

    /// Whether every broker that was asked has measured all that it leads.
    pub fn is_complete(&self) -> bool {
        !self.has_gap && !self.is_measuring()
    }
}

impl Flow {
    pub fn plus(self, other: Flow) -> Flow {
        Flow { bytes_in: self.bytes_in + other.bytes_in, bytes_out: self.bytes_out + other.bytes_out }
    }

    /// Two cells of a table.
    pub fn cells(self) -> [String; 2] {
        [self.bytes_in, self.bytes_out].map(|count| format!("{}/s", bytes(count)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flows_add_up() {
        let flow = Flow { bytes_in: 1_000, bytes_out: 600 };
        assert_eq!(flow.plus(flow).cells(), ["2.0 KiB/s", "1.2 KiB/s"]);
    }
}
