//! `thalweg coordinator list`.

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_broker::quorum_probe;
use thalweg_inspect::health::MemberState;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::{CoordinatorNode, DescribeCoordinatorsRequest};

use crate::shared::connection::coordinators::{Connect, with_timeout};
use crate::shared::output::{self, Output, Table};

#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let describe = |channel| async move {
            AdminClient::new(channel).describe_coordinators(with_timeout(DescribeCoordinatorsRequest {})).await
        };
        let coordinators = self.connect.find().await?;
        // Survey first: it has short timeouts, and shows which coordinator can give the current list.
        let report = quorum_probe::survey(coordinators.addresses().to_vec(), "", coordinators.tls()).await;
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

fn role(node: &CoordinatorNode) -> &'static str {
    match (node.leader, node.voter, node.spare) {
        (true, _, _) => "leader",
        (false, true, _) => "voter",
        (false, false, true) => "spare",
        (false, false, false) => "learner",
    }
}
