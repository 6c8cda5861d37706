//! The gRPC service through which nodes compare their wall clocks (REPLICATION W2).

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::Timestamp;
use thalweg_model::clock::{ClockSurvey, NodeClock, TOLERANCE_MS};
use thalweg_proto::CLOCK_DELAY_MS_MAX;
use thalweg_proto::v1::clocks_server::Clocks;
use thalweg_proto::v1::{
    AcceptClocksRequest, AcceptClocksResponse, ClockDoubt, ClockNode, CompareClocksRequest, CompareClocksResponse,
};
use tonic::{Request, Response, Status};

use super::Services;

pub(crate) struct ClockService {
    services: Services,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    survey: ClockSurvey<Key>,
    /// Each node's doubt about its clock, and whether an operator has accepted that clock.
    doubts: BTreeMap<Key, (ClockDoubt, bool)>,
}

/// A node with both roles has one clock, and reports before it has a broker id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Coordinator(u64),
    Broker(i32),
}

impl ClockService {
    pub(crate) fn new(services: Services) -> ClockService {
        ClockService { services, table: Mutex::default() }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    fn is_only_node(&self, node: ClockNode) -> bool {
        let membership = self.services.members.membership();
        let machine = self.services.shared.machine();
        membership.nodes().map(|(id, _)| *id).eq([node.coordinator_id])
            && machine.state().brokers().all(|(id, _)| id.0 == node.broker_id)
    }
}

#[tonic::async_trait]
impl Clocks for ClockService {
    async fn compare_clocks(
        &self,
        request: Request<CompareClocksRequest>,
    ) -> Result<Response<CompareClocksResponse>, Status> {
        let request = request.into_inner();
        let node = request.node.ok_or_else(|| Status::invalid_argument("the request names no node"))?;
        let is_only_node = self.is_only_node(node);
        let uptime_ms = self.services.clock.reading().uptime_ms;

        // Ignore a delayed reading. Otherwise: 1. this process is paused for a minute; 2. the requests of all nodes
        // wait; 3. they are all a minute old when it resumes, so they agree and confirm a time in the past.
        if request.sent_at_ms.is_none_or(|sent| uptime_ms.saturating_sub(sent).saturating_abs() > CLOCK_DELAY_MS_MAX) {
            return Ok(Response::new(CompareClocksResponse { uptime_ms, ..CompareClocksResponse::default() }));
        }

        let clock = NodeClock::new(Timestamp(request.wall_ms), request.standing().into(), request.machine);
        let mut table = self.table();
        let comparison = table.survey.report(uptime_ms, Key::of(node), clock);
        let accept = table.update_doubt(Key::of(node), request.doubt);
        let doubts = table.list();
        Ok(Response::new(CompareClocksResponse { is_only_node, accept, doubts, uptime_ms, ..comparison.into() }))
    }

    async fn accept_clocks(
        &self,
        request: Request<AcceptClocksRequest>,
    ) -> Result<Response<AcceptClocksResponse>, Status> {
        let audit = self.services.audit(&request, "AcceptClocks");
        let answer = async move {
            let mut table = self.table();
            for named in &request.get_ref().doubts {
                if let Some((doubt, is_accepted)) = named.node.and_then(|node| table.doubts.get_mut(&Key::of(node))) {
                    *is_accepted |= is_same(doubt, named);
                }
            }
            Ok(Response::new(AcceptClocksResponse { doubts: table.list() }))
        };
        audit.with_result(answer).await
    }
}

impl Table {
    /// Returns whether an operator has accepted the clock as it is now.
    fn update_doubt(&mut self, node: Key, doubt: Option<ClockDoubt>) -> bool {
        let accepted = self.doubts.remove(&node).filter(|(_, is_accepted)| *is_accepted);
        self.doubts.extend(doubt.map(|doubt| (node, (doubt, false))));
        self.doubts.retain(|node, _| self.survey.has(node));
        accepted.zip(doubt).is_some_and(|((accepted, _), doubt)| is_same(&accepted, &doubt))
    }

    fn list(&self) -> Vec<ClockDoubt> {
        self.doubts.values().map(|(doubt, _)| *doubt).take(DOUBTS_MAX).collect()
    }
}

impl Key {
    fn of(node: ClockNode) -> Key {
        if node.coordinator_id > 0 { Key::Coordinator(node.coordinator_id) } else { Key::Broker(node.broker_id) }
    }
}

/// An operator's acceptance does not cover a clock that was set again since.
fn is_same(one: &ClockDoubt, other: &ClockDoubt) -> bool {
    one.ahead_ms.abs_diff(other.ahead_ms) <= TOLERANCE_MS.unsigned_abs()
}

const DOUBTS_MAX: usize = 100;
