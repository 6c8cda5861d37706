//! Keeps `/health/ready` at 503 after a start until the next node may be stopped: this node's replicas are back in their
//! ISRs and its coordinator has caught up.
//!
//! A node only waits for leaders that exist, and serves while it waits, so a cold start cannot deadlock. Once it has caught
//! up it stays ready; otherwise a load peak could take every node out of a load balancer at once. The exception is a broker
//! that has stopped serving, because its leases have ended, a disk is stuck or its metadata is too old, or that cannot
//! read the bucket while others can. So is a slow broker between its recall and its return to the ISRs. An excluded one is ready,
//! because it is at most a few seconds behind, and another broker's stop brings it back.
//!
//! A node without a broker stays ready without a quorum. Its readiness only decides whether an orchestrator starts the other
//! coordinators and publishes its name to them, and they need both to elect a leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use thalweg_broker::machine::image::Image;
use thalweg_broker::machine::node::catch_up::CatchUp;
use thalweg_broker::{Services, quorum_probe};
use thalweg_coordinator::Coordinator;
use thalweg_inspect::health::MemberState;
use thalweg_model::NodeId;
use thalweg_world::net::own_address;

use crate::node::config::NodeConfig;

#[derive(Debug, Default)]
pub(super) struct CatchUpGate {
    has_been_in_sync: AtomicBool,
    is_coordinator_behind: Arc<AtomicBool>,
}

impl CatchUpGate {
    /// For a node that runs a coordinator. Its task ends once that has caught up, or with the runtime.
    pub(super) fn with_coordinator(coordinator: &Coordinator, config: &NodeConfig) -> CatchUpGate {
        let gate = CatchUpGate::default();
        if coordinator.metrics().contact().is_only_voter() {
            return gate;
        }
        let (tls, config) = (config.tls.clone(), &config.coordinator);
        // A coordinator whose store is being rebuilt knows no members yet.
        let peers = config.parsed_peers().unwrap_or_default().into_iter().map(|peer| peer.address);
        let seeds: Vec<String> = peers.chain([own_address(coordinator.local_addr()).to_string()]).collect();
        let (is_behind, id) = (Arc::clone(&gate.is_coordinator_behind), config.number());
        is_behind.store(true, Ordering::Relaxed);
        tokio::spawn(async move {
            loop {
                let report = quorum_probe::survey(seeds.clone(), "", tls.as_ref()).await;
                if report.leader.is_none() || report.member(id).is_none_or(|own| own.state == MemberState::Ok) {
                    break;
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            is_behind.store(false, Ordering::Relaxed);
        });
        gate
    }

    /// `broker` must have registered.
    ///
    /// # Errors
    /// What the node still waits for.
    pub(super) fn check(&self, broker: Option<&Services>) -> Result<(), String> {
        if broker.is_some_and(Services::has_stuck_disk) {
            return Err("not serving: a log directory is stuck; `thalweg cluster health` names it".to_owned());
        }
        if let Some(lag) = broker.map(Services::metadata_lag).filter(|lag| lag.has_stopped) {
            return Err(format!("not serving: its metadata is {} s behind the coordinators'", lag.lag_ms / 1_000));
        }
        if broker.is_some_and(|broker| !broker.may_lead() && !broker.serves_without_coordinators()) {
            return Err("not serving: the coordinators have no quorum, cannot be reached, or have fenced this broker"
                .to_owned());
        }
        if let Some(obstacle) = broker.and_then(|broker| broker.bucket_obstacle()) {
            return Err(obstacle.to_owned());
        }
        broker.map_or(Ok(()), |broker| self.check_replicas(&broker.image(), broker.node_id()))?;
        if self.is_coordinator_behind.load(Ordering::Relaxed) {
            return Err("catching up: the coordinator is not in sync with a leader".to_owned());
        }
        Ok(())
    }

    fn check_replicas(&self, image: &Image, node: NodeId) -> Result<(), String> {
        let is_excused = match image.slow_brokers().find(|slow| slow.id == node) {
            Some(slow) => slow.is_excluded,
            None => self.has_been_in_sync.load(Ordering::Relaxed),
        };
        if is_excused {
            return Ok(());
        }

        let CatchUp { replica_count, behind_count, leaderless_count } = CatchUp::of(image, node);
        if behind_count > 0 {
            self.has_been_in_sync.store(false, Ordering::Relaxed);
            return Err(format!("catching up: {behind_count} of {replica_count} replicas are not in sync"));
        }
        self.has_been_in_sync.fetch_or(leaderless_count == 0, Ordering::Relaxed);
        Ok(())
    }
}

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use thalweg_broker::machine::image::ImageBuilder;
    use thalweg_proto::v1::record::Kind;
    use thalweg_proto::v1::{self, SlowStage};

    use super::*;

    /// Broker 1 leads the only partition, and broker 2 has this mark.
    fn image(stage: Option<SlowStage>, isr: &[i32]) -> Image {
        let slow_mark = stage.map(|stage| v1::SlowMark { stage: stage.into(), ..Default::default() });
        let (topic_id, replicas, isr) = (vec![1; 16], vec![1, 2], isr.to_vec());
        let kinds = [
            Kind::Broker(v1::BrokerRecord { id: 2, slow_mark, ..Default::default() }),
            Kind::Topic(v1::TopicRecord { name: "t".into(), topic_id: topic_id.clone().into(), ..Default::default() }),
            Kind::Partition(v1::PartitionRecord {
                topic_id: topic_id.into(),
                replicas,
                isr,
                leader: 1,
                ..Default::default()
            }),
        ];

        let mut builder = ImageBuilder::default();
        let records = kinds.map(|kind| v1::Record { kind: Some(kind) }).to_vec();
        builder.apply(v1::FeedItem { index: 1, records, ..Default::default() });
        builder.image()
    }

    #[test]
    fn a_slow_broker_is_ready_while_it_is_excluded_but_not_from_its_recall_until_it_is_in_sync() {
        let gate = CatchUpGate::default();
        let is_ready = |stage, isr: &[i32]| gate.check_replicas(&image(stage, isr), NodeId(2)).is_ok();

        assert!(!is_ready(None, &[1]), "it has just started");
        assert!(is_ready(Some(SlowStage::Excluded), &[1]));
        assert!(is_ready(None, &[1, 2]) && is_ready(None, &[1]), "ordinary lag");
        assert!(!is_ready(Some(SlowStage::Recalled), &[1]));
        assert!(!is_ready(None, &[1]), "the mark has ended first");
        assert!(is_ready(Some(SlowStage::Recalled), &[1, 2]));
    }
}
