//! `thalweg cluster upgrade`: the cluster's feature level.

mod finalize;
mod status;

use clap::Subcommand;
use thalweg_admin::failure::Failure;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::{DescribeLevelsRequest, DescribeLevelsResponse};

use crate::shared::connection::coordinators::{Coordinators, with_timeout};

#[derive(Debug, Subcommand)]
pub(crate) enum UpgradeCommand {
    /// Show the cluster's feature level and the levels that each node supports
    Status(status::Status),
    /// Enable the features of the new version; this prevents a downgrade
    Finalize(finalize::Finalize),
}

pub(super) async fn run(command: UpgradeCommand) -> Result<(), Failure> {
    match command {
        UpgradeCommand::Status(verb) => verb.run().await,
        UpgradeCommand::Finalize(verb) => verb.run().await,
    }
}

async fn describe(coordinators: &Coordinators) -> Result<DescribeLevelsResponse, Failure> {
    let describe = |channel| async move {
        AdminClient::new(channel).describe_levels(with_timeout(DescribeLevelsRequest {})).await
    };
    coordinators.call(describe).await
}

fn leader_max(known: &DescribeLevelsResponse) -> u32 {
    known.leader.map_or(known.level, |levels| levels.max)
}
