//! `thalweg coordinator remove`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::health::quorum::{ADD_VOTERS, VOTERS_MIN, survive_no_failure};
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::{CoordinatorNode, DescribeCoordinatorsRequest, RemoveCoordinatorRequest};

use crate::shared::confirm::Confirm;
use crate::shared::connection::coordinators::{Connect, check_error, with_timeout};
use crate::shared::output;

#[derive(Debug, Args)]
pub(crate) struct Remove {
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    id: u64,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connect: Connect,
}

impl Remove {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let id = self.id;
        let coordinators = self.connect.find().await?;
        let describe = |channel| async move {
            AdminClient::new(channel).describe_coordinators(with_timeout(DescribeCoordinatorsRequest {})).await
        };
        let warning = warning(&coordinators.call(describe).await?.nodes, id);

        let loss = format!(
            "This removes coordinator {id} for good: its id cannot be used again, and its node no longer starts as it \
             is. If the node is only down, start it instead."
        );
        self.confirm.ask_if_typed(&Vec::from_iter([loss].into_iter().chain(warning.clone())))?;
        let remove = |channel| async move {
            AdminClient::new(channel).remove_coordinator(with_timeout(RemoveCoordinatorRequest { id })).await
        };
        check_error(coordinators.call(remove).await?.error)?;
        output::note(&format!("coordinator {id} is removed; its id is not used again"));
        if let Some(warning) = warning.filter(|_| !self.confirm.will_ask()) {
            output::note(&warning);
        }
        Ok(())
    }
}

/// `None` unless the removal of `id` leaves too few voters to survive a failure.
fn warning(nodes: &[CoordinatorNode], id: u64) -> Option<String> {
    nodes.iter().find(|node| node.id == id && node.voter)?;
    let left = nodes.iter().filter(|node| node.voter && node.id != id).count();
    let has_spares = nodes.len() > VOTERS_MIN;
    let remedy = if has_spares { "see in `thalweg coordinator list` that a spare takes its vote" } else { ADD_VOTERS };
    (1..VOTERS_MIN).contains(&left).then(|| format!("Without it, {}; {remedy}.", survive_no_failure(left)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_removal_of_one_of_few_voters_has_a_warning() {
        let warns = |voter_count, node_count, id| {
            let node = |id| CoordinatorNode { id, voter: id <= voter_count, ..CoordinatorNode::default() };
            warning(&Vec::from_iter((1..=node_count).map(node)), id)
        };
        assert!(warns(3, 3, 3).unwrap().contains(ADD_VOTERS));
        assert!(warns(3, 4, 3).unwrap().contains("a spare"));
        assert_eq!([warns(3, 4, 4), warns(3, 3, 9), warns(5, 5, 1), warns(1, 1, 1)], [None, None, None, None]);
    }
}
