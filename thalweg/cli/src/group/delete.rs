//! `thalweg group delete`.

use std::collections::BTreeSet;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::group;
use thalweg_admin::group::progress::Progress;
use thalweg_client::admin::Admin;
use thalweg_client::{ClientError, ErrorCode};
use thalweg_common::format;
use thalweg_common::text::shell_word;
use thalweg_model::collect::CollectTree;

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub struct Delete {
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Succeed if the group does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        if self.confirm.will_ask() {
            self.confirm.ask_if_typed(&self.losses(&admin).await?)?;
        }
        for name in &self.groups {
            group::delete(&admin, name, self.if_exists).await?.iter().for_each(|line| note(line));
        }
        Ok(())
    }

    async fn losses(&self, admin: &Admin) -> Result<Vec<String>, Failure> {
        let mut losses = Vec::new();
        for name in &self.groups {
            let kind = match admin.group_details(name).await {
                Err(ClientError::Broker { code: ErrorCode::GroupIdNotFound, .. }) if self.if_exists => continue,
                details => details?.kind,
            };
            // A group whose offsets cannot be read can still be deleted.
            let offsets = Progress::stored(admin, name, kind).await.unwrap_or_default().committed;
            let topics: BTreeSet<&str> = offsets.keys().map(|tp| tp.topic.as_str()).collect_tree();
            let place = if topics.is_empty() { String::new() } else { format!(" in {}", format::list(topics)) };
            losses.push(format!(
                "This deletes group {} and its offsets{place}. {}",
                shell_word(name),
                super::PLACE_LOST
            ));
        }
        Ok(losses)
    }
}
