//! `thalweg cluster upgrade finalize`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_common::text::printable;
use thalweg_proto::SERVING_LEVEL_MIN;
use thalweg_proto::v1::RaiseLevelRequest;
use thalweg_proto::v1::admin_client::AdminClient;

use super::{describe, leader_max};
use crate::shared::confirm::Confirm;
use crate::shared::connection::coordinators::{Connect, check_error, with_timeout};
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct Finalize {
    /// The feature level [default: the highest that the leading coordinator supports]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    level: Option<u32>,
    /// After a start on older data, serve without waiting for these brokers. This raises the level only to 16
    #[arg(long, value_name = "IDS", value_delimiter = ',', conflicts_with = "level", value_parser = clap::value_parser!(i32).range(0..))]
    without_brokers: Vec<i32>,
    /// Show what the level changes, and change nothing
    #[arg(short = 'd', long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connect: Connect,
}

impl Finalize {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let coordinators = self.connect.find().await?;
        let before = describe(&coordinators).await?;
        let level = match self.without_brokers.is_empty() {
            true => self.level.unwrap_or_else(|| leader_max(&before)),
            false => before.level.max(SERVING_LEVEL_MIN),
        };
        if level == before.level {
            note(&format!("the cluster is at level {level} already"));
            return Ok(());
        }
        let raise = |channel, validate_only| {
            let request = RaiseLevelRequest { level, validate_only, without_brokers: self.without_brokers.clone() };
            async move { AdminClient::new(channel).raise_level(with_timeout(request)).await }
        };
        let from = before.level;
        let preview = coordinators.call(|channel| raise(channel, true)).await?;
        check_error(preview.error)?;
        preview.changes.iter().for_each(|line| note(&printable(line)));
        if !self.dry_run {
            self.confirm.ask_if_typed(&[format!(
                "This raises the cluster from level {from} to {level}. No node can return to a release without that level."
            )])?;
            check_error(coordinators.call(|channel| raise(channel, false)).await?.error)?;
        }
        note(&match self.dry_run {
            true => format!("every node can go from level {from} to {level}"),
            false => format!("the cluster went from level {from} to {level}; a downgrade is no longer possible"),
        });
        Ok(())
    }
}
