//! `thalweg cluster upgrade finalize`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_proto::v1::RaiseLevelRequest;
use thalweg_proto::v1::admin_client::AdminClient;

use super::{describe, leader_max};
use crate::shared::connection::coordinators::{Connect, check_error, with_timeout};
use crate::shared::output::note;

#[derive(Debug, Args)]
pub struct Finalize {
    /// The feature level [default: the highest that the leading coordinator supports]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    level: Option<u32>,
    /// Validate the request and change nothing
    #[arg(short = 'd', long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
}

impl Finalize {
    pub async fn run(self) -> Result<(), Failure> {
        let coordinators = self.connect.find().await?;
        let before = describe(&coordinators).await?;
        let level = self.level.unwrap_or_else(|| leader_max(&before));
        if level == before.level {
            note(&format!("the cluster is at level {level} already"));
            return Ok(());
        }
        let raise = |channel| {
            let request = RaiseLevelRequest { level, validate_only: self.dry_run };
            async move { AdminClient::new(channel).raise_level(with_timeout(request)).await }
        };
        check_error(coordinators.call(raise).await?.error)?;
        let from = before.level;
        note(&match self.dry_run {
            true => format!("every node can go from level {from} to {level}"),
            false => format!("the cluster went from level {from} to {level}; a downgrade is no longer possible"),
        });
        Ok(())
    }
}
