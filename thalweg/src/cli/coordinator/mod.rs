//! `thalweg coordinator`: the members of the quorum, over gRPC.

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_broker::quorum_probe;
use thalweg_coordinator::CoordinatorPeer;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::{
    AddCoordinatorRequest, CoordinatorNode, DescribeCoordinatorsRequest, RemoveCoordinatorRequest,
    TransferLeaderRequest,
};
use thalweg_wire::health::MemberState;

use crate::admin::failure::Failure;
use crate::cli::shared::connection::coordinators::{Connect, in_time, told};
use crate::cli::shared::output::{self, Output, Table};

#[derive(Debug, Subcommand)]
pub enum CoordinatorCommand {
    /// List the coordinators with their roles, and whether each is in sync
    List(List),
    /// Add a running coordinator to the quorum, or change a member's address
    Add(Add),
    /// Remove a coordinator from the quorum; its id cannot be reused
    Remove(Remove),
    /// Transfer leadership to another coordinator
    Transfer(Transfer),
    /// Make this stopped node the only coordinator, after the majority or its own store was lost
    Recover(Box<crate::cli::shared::stopped_node::Recover>),
}

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub struct Add {
    /// id@host:port, such as 4@d.example:9093
    coordinator: CoordinatorPeer,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Debug, Args)]
pub struct Remove {
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    id: u64,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Debug, Args)]
pub struct Transfer {
    /// The new leader [default: the most up-to-date voter]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    id: Option<u64>,
    #[command(flatten)]
    connect: Connect,
}

pub async fn run(command: CoordinatorCommand) -> Result<(), Failure> {
    match command {
        CoordinatorCommand::List(verb) => verb.run().await,
        CoordinatorCommand::Add(verb) => verb.run().await,
        CoordinatorCommand::Remove(verb) => verb.run().await,
        CoordinatorCommand::Recover(verb) => verb.run().await,
        CoordinatorCommand::Transfer(verb) => verb.run().await,
    }
}

impl List {
    async fn run(self) -> Result<(), Failure> {
        let describe = |channel| async move {
            AdminClient::new(channel).describe_coordinators(in_time(DescribeCoordinatorsRequest {})).await
        };
        let coordinators = self.connect.find().await?;
        // Survey first: it has short timeouts, and shows which coordinator can give the current list.
        let report = quorum_probe::survey_with_tls(coordinators.addresses().to_vec(), "", coordinators.tls()).await;
        let responding = || report.members.iter().find(|member| member.state != MemberState::Unreachable);
        let best = report.leader.and_then(|id| report.member(id)).or_else(responding);
        let mut answer = coordinators.preferring(best.map(|member| member.address.as_str())).call(describe).await?;
        for node in &mut answer.nodes {
            node.leader = report.leader == Some(node.id);
        }
        if report.leader.is_none() {
            output::note("no leader with a majority responds to this machine");
        }
        let state = |node: &CoordinatorNode| report.member(node.id).map(|member| member.state.name());
        if self.output.format.is_data() {
            let entry = |node: &CoordinatorNode| {
                json!({
                    "id": node.id,
                    "address": node.address,
                    "voter": node.voter,
                    "leader": node.leader,
                    "spare": node.spare,
                    "state": state(node),
                })
            };
            let nodes: Vec<_> = answer.nodes.iter().map(entry).collect();
            let value = json!({"cluster_id": answer.cluster_id, "term": answer.term, "coordinators": nodes});
            return output::print_value(self.output.format, &value);
        }
        let mut table = Table::new(&["ID", "ADDRESS", "ROLE", "STATE"]);
        for node in &answer.nodes {
            let state = state(node).unwrap_or("-").to_owned();
            table.row(vec![node.id.to_string(), node.address.clone(), role(node).to_owned(), state]);
        }
        table.print()
    }
}

impl Add {
    async fn run(self) -> Result<(), Failure> {
        let CoordinatorPeer { id, address } = self.coordinator;
        let add = |channel| {
            let request = AddCoordinatorRequest { id, address: address.clone() };
            async move { AdminClient::new(channel).add_coordinator(in_time(request)).await }
        };
        told(self.connect.find().await?.call(add).await?.error)?;
        output::note(&format!("coordinator {id} at {address} is now a voter"));
        Ok(())
    }
}

impl Remove {
    async fn run(self) -> Result<(), Failure> {
        let id = self.id;
        let remove = |channel| async move {
            AdminClient::new(channel).remove_coordinator(in_time(RemoveCoordinatorRequest { id })).await
        };
        told(self.connect.find().await?.call(remove).await?.error)?;
        output::note(&format!("coordinator {id} is removed; its id is not used again"));
        Ok(())
    }
}

impl Transfer {
    async fn run(self) -> Result<(), Failure> {
        let to = self.id.unwrap_or(0);
        let transfer = |channel| async move {
            AdminClient::new(channel).transfer_leader(in_time(TransferLeaderRequest { to })).await
        };
        let answer = self.connect.find().await?.call(transfer).await?;
        told(answer.error)?;
        output::note(&format!("coordinator {} leads", answer.leader));
        Ok(())
    }
}

fn role(node: &CoordinatorNode) -> &'static str {
    match (node.leader, node.voter, node.spare) {
        (true, _, _) => "leader",
        (false, true, _) => "voter",
        (false, false, true) => "spare",
        (false, false, false) => "learner",
    }
}
