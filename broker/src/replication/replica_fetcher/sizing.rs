//! Fits a leader's responses to the speed of the link, and reports a link that is saturated.

use bytes::Bytes;
use thalweg_inspect::obstacles::Resource;
use thalweg_wire::messages::FetchResponse;

use super::ReplicaFetcher;
use crate::machine::replication::timed_size::ResponseTimes;

impl ReplicaFetcher {
    pub(super) fn response_bytes_max(&self) -> usize {
        self.response_size.bytes().min(self.settings.response_bytes_max)
    }

    /// Takes a response with so many `bytes` of records. Returns whether the link was its bottleneck.
    pub(super) fn measure(&mut self, response: &FetchResponse, bytes: usize, times: ResponseTimes) -> bool {
        if !self.response_size.observe(bytes, times) {
            return false;
        }

        let (saturation, subject) = (&self.manager.saturation, format!("broker {}", self.leader));
        if self.response_size.is_saturated() {
            saturation.waited(Resource::Replication, &subject, times.transfer);
        }
        for topic in &response.responses {
            let image = self.manager.image();
            let Some(known) = image.topic_by_id(topic.topic_id) else { continue };
            let bytes: usize = topic.partitions.iter().map(|data| data.records.as_ref().map_or(0, Bytes::len)).sum();
            saturation.used(Resource::Replication, &subject, bytes as u64, || format!("topic {}", known.name));
        }
        true
    }
}
