//! `thalweg node remove`.

use std::time::{Duration, Instant};

use clap::Args;
use futures_util::future::join_all;
use thalweg_admin::broker::removal::names::{Coordinator, Inventory, NodeName, Selection};
use thalweg_admin::broker::removal::{brokers, continue_drain, preview};
use thalweg_admin::failure::{Failure, FailureKind, is_denial};
use thalweg_admin::topic::deleted::last_copies;
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::PlanStep;
use thalweg_common::format::bytes;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::node_operations_client::NodeOperationsClient;
use thalweg_proto::v1::{CoordinatorNode, DescribeCoordinatorsRequest, RemoveNodesRequest, RemoveNodesResponse};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use crate::shared::confirm::Confirm;
use crate::shared::connection::coordinators::{Connect, Coordinators, check_error, with_timeout};
use crate::shared::output::note;
use crate::shared::watch_plan::{LineOptions, duration, line};

#[derive(Debug, Args)]
#[command(
    after_help = "A removed node stops, and does not start again with its data. Repeat the command to continue after an\n\
                        interruption. The exit code is 0 once the nodes are gone, also if they were gone before."
)]
#[command(mut_arg("timeout", |arg| arg.help("Give up after this time, in seconds or as 30m [default: no limit]")))]
pub(crate) struct Remove {
    /// A broker id, an advertised HOST or HOST:PORT, or coordinator/ID
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<NodeName>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connect: Connect,
}

impl Remove {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        let Some(limit) = self.connect.connection.take_timeout() else { return self.remove().await };
        let late = |_| Err(Failure::failed(format!("--timeout has passed; {CONTINUE}")));
        timeout(limit, self.remove()).await.unwrap_or_else(late)
    }

    async fn remove(&self) -> Result<(), Failure> {
        let admin = self.connect.connection.open().await?.admin();
        let coordinators = after_election(async || self.connect.find().await).await?;
        // Without a quorum, dead brokers are never fenced, and the survey below would blame one of them.
        let nothing = RemoveNodesRequest { validate_only: true, ..RemoveNodesRequest::default() };
        let leader = after_election(async || call(&coordinators, &nothing).await).await;
        leader.map_err(|failure| failure.at("nothing was changed"))?;
        // A broker that has just died is fenced within its session timeout.
        let brokers = retrying(SURVEY_PATIENCE, async || brokers(&admin).await).await?;
        let listed = after_election(async || list_coordinators(&coordinators).await).await?;
        let inventory = Inventory { brokers, coordinators: listed };
        let selection = inventory.select(&self.nodes).map_err(Failure::usage)?;
        selection.absent.iter().for_each(|name| note(&format!("{name} is not in the cluster")));
        if selection.brokers.is_empty() && selection.coordinators.is_empty() {
            show_others_down(&inventory, &selection);
            return Ok(());
        }
        let request = RemoveNodesRequest {
            broker_ids: selection.brokers.iter().copied().collect(),
            coordinator_ids: selection.coordinators.iter().copied().collect(),
            ..RemoveNodesRequest::default()
        };
        let checks = async {
            let trial = RemoveNodesRequest { validate_only: true, ..request.clone() };
            let voters = after_election(async || call(&coordinators, &trial).await).await?;
            let ids = &request.broker_ids;
            Ok((voters, if ids.is_empty() { Vec::new() } else { preview(&admin, ids).await? }))
        };
        let (voters, steps) = checks.await.map_err(|failure: Failure| failure.at("nothing was changed"))?;
        show(&inventory, &selection, &steps, &voters);
        last_copies(admin.client(), &request.broker_ids).await.iter().for_each(|warning| note(warning));
        self.confirm.ask()?;
        // Another command may have passed the same checks meanwhile. The coordinator admits one at a time.
        let begin = RemoveNodesRequest { validate_only: true, begin_drain: true, ..request.clone() };
        check_error(retrying(STALL_PATIENCE, async || send(&coordinators, &begin).await).await?.error)
            .map_err(|failure| failure.at("nothing was changed"))?;
        let unfinished = |failure: Failure| Failure::failed(format!("{}; {CONTINUE}", failure.message()));
        carry_out(&admin, &coordinators, &request).await.map_err(unfinished)?;
        note("Removed. Stop the nodes' services; their data directories are no longer needed.");
        Ok(())
    }
}

async fn carry_out(admin: &Admin, coordinators: &Coordinators, request: &RemoveNodesRequest) -> Result<(), Failure> {
    let ids = &request.broker_ids;
    let mut printed_at = None::<Instant>;
    loop {
        let started = Instant::now();
        let step = async || {
            let progress = if ids.is_empty() { None } else { continue_drain(admin, ids).await? };
            if progress.is_none() {
                call(coordinators, request).await?;
            }
            Ok(progress)
        };
        let Some(progress) = retrying(STALL_PATIENCE, step).await? else { return Ok(()) };
        if printed_at.is_none_or(|at| at.elapsed() >= PROGRESS_INTERVAL) {
            note(&line(&progress, LineOptions::default()));
            printed_at = Some(Instant::now());
        }
        // Each step reads the placement of the whole cluster.
        sleep((started.elapsed() * 4).clamp(PAUSE, PROGRESS_INTERVAL)).await;
    }
}

/// Repeats the attempt only while no coordinator leads; a refusal is returned at once.
async fn after_election<T>(attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let settled = async || match attempt().await {
        Err(failure) if failure.kind() == FailureKind::NoCluster => Err(failure),
        result => Ok(result),
    };
    retrying(SURVEY_PATIENCE, settled).await?
}

/// Outlasts elections and restarts. A failure that persists is shown once, and returned after `patience`.
async fn retrying<T>(patience: Duration, attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let (mut failing_since, mut is_reported) = (None, false);
    loop {
        let failure = match attempt().await {
            Err(failure) if !failure.error_code().is_some_and(is_denial) => failure,
            result => return result,
        };
        // From the first failure, which may itself have waited for a broker that hangs.
        let elapsed = failing_since.get_or_insert_with(Instant::now).elapsed();
        if elapsed >= patience {
            return Err(failure);
        }
        if !is_reported && elapsed >= QUIET_TIME {
            note(&format!("trying again for up to {}: {}", duration(patience.as_secs()), failure.message()));
            is_reported = true;
        }
        sleep(PAUSE).await;
    }
}

async fn call(coordinators: &Coordinators, request: &RemoveNodesRequest) -> Result<RemoveNodesResponse, Failure> {
    let response = send(coordinators, request).await?;
    check_error(response.error.clone())?;
    Ok(response)
}

async fn send(coordinators: &Coordinators, request: &RemoveNodesRequest) -> Result<RemoveNodesResponse, Failure> {
    let remove =
        |channel| async move { NodeOperationsClient::new(channel).remove_nodes(with_timeout(request.clone())).await };
    coordinators.call(remove).await
}

async fn list_coordinators(coordinators: &Coordinators) -> Result<Vec<Coordinator>, Failure> {
    let describe = |channel: Channel| async move {
        AdminClient::new(channel).describe_coordinators(with_timeout(DescribeCoordinatorsRequest {})).await
    };
    let probe = async |node: CoordinatorNode| {
        let response = timeout(PROBE_TIMEOUT, coordinators.only(&node.address).call(describe)).await;
        let is_up = response.is_ok_and(|response| response.is_ok_and(|own| own.responder_id == node.id));
        Coordinator { id: node.id, address: node.address, is_up }
    };
    // Only the leader validates a removal. A spare's list is empty or outdated.
    let of_leader = |channel: Channel| async move {
        let nothing = RemoveNodesRequest { validate_only: true, ..RemoveNodesRequest::default() };
        NodeOperationsClient::new(channel.clone()).remove_nodes(with_timeout(nothing)).await?;
        describe(channel).await
    };
    Ok(join_all(coordinators.call(of_leader).await?.nodes.into_iter().map(probe)).await)
}

fn show(inventory: &Inventory, selection: &Selection, steps: &[PlanStep], after: &RemoveNodesResponse) {
    let down = |is_up| if is_up { "" } else { ", which is down" };
    let list = |ids: &[u64]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    note("This removes for good:");
    for broker in inventory.brokers.iter().filter(|one| selection.brokers.contains(&one.id)) {
        let address = broker.addresses.first().map_or("", String::as_str);
        note(&format!("  broker {} at {address}{}", broker.id, down(broker.is_up)));
    }
    for one in inventory.coordinators.iter().filter(|one| selection.coordinators.contains(&one.id)) {
        note(&format!("  coordinator {} at {}{}", one.id, one.address, down(one.is_up)));
    }
    if !steps.is_empty() {
        let size = bytes(steps.iter().map(|step| step.bytes).sum());
        note(&format!("First, {} partition(s) move to other brokers, which copies {size}.", steps.len()));
    }
    if !after.promoted.is_empty() {
        note(&format!("Spare coordinator {} takes over the vote.", list(&after.promoted)));
    }
    if !selection.coordinators.is_empty() {
        let tolerated = after.voters.len().saturating_sub(1) / 2;
        note(&format!("The voters will be {}; that number tolerates {tolerated} failure(s).", list(&after.voters)));
    }
    show_others_down(inventory, selection);
}

/// The other id of a node that is down is found only by its host.
fn show_others_down(inventory: &Inventory, selection: &Selection) {
    let brokers = inventory.brokers.iter().filter(|one| !one.is_up && !selection.brokers.contains(&one.id));
    let coordinators =
        inventory.coordinators.iter().filter(|one| !one.is_up && !selection.coordinators.contains(&one.id));
    for name in brokers.map(|one| NodeName::Broker(one.id)).chain(coordinators.map(|one| NodeName::Coordinator(one.id)))
    {
        note(&format!("{name} is down and stays registered; name it too if it belongs to a removed node."));
    }
}

const CONTINUE: &str = "moves that have started go on, and the same command continues the removal";
const SURVEY_PATIENCE: Duration = Duration::from_secs(20);
const STALL_PATIENCE: Duration = Duration::from_secs(120);
const QUIET_TIME: Duration = Duration::from_secs(3);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);
