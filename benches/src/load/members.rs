//! Members of a consumer group (KIP-848) that only send heartbeats, each on its own thread and connection.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use thalweg_model::{ErrorCode, TopicId};
use thalweg_wire::messages::ConsumerGroupHeartbeatRequest;

use super::Connection;
use super::group::find_coordinator;

/// The members stop at their next heartbeat after this is dropped.
#[derive(Debug)]
pub struct Members {
    address: SocketAddr,
    join: ConsumerGroupHeartbeatRequest,
    ledger: Arc<Mutex<Ledger>>,
}

/// The partitions of the group's one topic, as the members hold them.
#[derive(Debug)]
pub struct Ledger {
    /// By member, in the order of joining.
    pub owned: Vec<BTreeSet<i32>>,
    pub revoked_count: usize,
    is_owned: Vec<bool>,
    changed_at: Instant,
    failure: Option<anyhow::Error>,
}

impl Members {
    pub fn new(broker: SocketAddr, topic: &str, partition_count: usize, assignor: &str) -> Result<Members> {
        let join = ConsumerGroupHeartbeatRequest {
            group_id: format!("{topic}-{assignor}"),
            rebalance_timeout_ms: 300_000,
            subscribed_topic_names: Some(vec![topic.to_owned()]),
            server_assignor: Some(assignor.to_owned()),
            topic_partitions: Some(Vec::new()),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let is_owned = vec![false; partition_count];
        let ledger =
            Ledger { owned: Vec::new(), revoked_count: 0, is_owned, changed_at: Instant::now(), failure: None };
        Ok(Members { address: find_coordinator(broker, &join.group_id)?, join, ledger: Arc::new(Mutex::new(ledger)) })
    }

    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    /// Starts members a millisecond apart, which spreads their heartbeats.
    pub fn add(&self, count: usize) -> Result<()> {
        for _ in 0..count {
            let connection = Connection::open_small(self.address)?;
            let join =
                ConsumerGroupHeartbeatRequest { member_id: TopicId(rand::random()).to_base64(), ..self.join.clone() };
            let (index, ledger) = (self.ledger().owned.len(), Arc::downgrade(&self.ledger));
            self.ledger().owned.push(BTreeSet::new());
            std::thread::Builder::new().spawn(move || {
                if let (Err(error), Some(ledger)) =
                    (send_heartbeats(connection, join, index, &ledger), ledger.upgrade())
                {
                    lock(&ledger).failure.get_or_insert(error);
                }
            })?;
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Waits until every partition has an owner and `is_final` holds. Returns the time of the last change.
    ///
    /// # Errors
    /// A member was fenced, or a partition had two owners.
    pub fn await_settled(&self, is_final: impl Fn(&Ledger) -> bool) -> Result<Instant> {
        let started = Instant::now();
        loop {
            std::thread::sleep(Duration::from_millis(50));
            let mut ledger = self.ledger();
            ledger.failure.take().map_or(Ok(()), Err)?;
            if !ledger.is_owned.contains(&false) && is_final(&ledger) {
                return Ok(ledger.changed_at);
            }
            ensure!(started.elapsed() < SETTLED_WITHIN, "{} did not settle", self.join.group_id);
        }
    }
}

impl Ledger {
    pub fn has_even_counts(&self) -> bool {
        let least = self.is_owned.len() / self.owned.len().max(1);
        self.owned.iter().all(|owned| (least..=least + 1).contains(&owned.len()))
    }

    /// Returns whether the member's partitions changed.
    fn assign(&mut self, member: usize, assigned: BTreeSet<i32>) -> Result<bool> {
        if self.owned[member] == assigned {
            return Ok(false);
        }
        for partition in self.owned[member].symmetric_difference(&assigned) {
            let is_added = assigned.contains(partition);
            let is_owned = self.is_owned.get_mut(usize::try_from(*partition)?).context("an unknown partition")?;
            ensure!(!(is_added && *is_owned), "partition {partition} has two owners");
            *is_owned = is_added;
            self.revoked_count += usize::from(!is_added);
        }
        (self.owned[member], self.changed_at) = (assigned, Instant::now());
        Ok(true)
    }
}

fn send_heartbeats(
    mut connection: Connection,
    mut request: ConsumerGroupHeartbeatRequest,
    index: usize,
    ledger: &Weak<Mutex<Ledger>>,
) -> Result<()> {
    while ledger.strong_count() > 0 {
        let response = connection.call(&request, 1)?;
        if ErrorCode::from_code(response.error_code).is_some_and(ErrorCode::is_retriable) {
            std::thread::sleep(Duration::from_millis(100));
            continue;
        }
        ensure!(response.error_code == 0, "heartbeat error {}: {:?}", response.error_code, response.error_message);
        request = ConsumerGroupHeartbeatRequest {
            group_id: request.group_id,
            member_id: request.member_id,
            member_epoch: response.member_epoch,
            ..ConsumerGroupHeartbeatRequest::default()
        };
        if let (Some(assignment), Some(ledger)) = (response.assignment, ledger.upgrade()) {
            let assigned = assignment.topic_partitions.iter().flat_map(|topic| &topic.partitions).copied().collect();
            request.topic_partitions = Some(assignment.topic_partitions);
            // Clients acknowledge a change at once.
            if lock(&ledger).assign(index, assigned)? {
                continue;
            }
        }
        std::thread::sleep(Duration::from_millis(u64::try_from(response.heartbeat_interval_ms)?));
    }
    Ok(())
}

fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().unwrap_or_else(PoisonError::into_inner)
}

const SETTLED_WITHIN: Duration = Duration::from_secs(120);
