//! `thalweg topic delete`.

use std::collections::BTreeMap;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::losses::{self, LossView};
use thalweg_admin::topic::{change, protection, remove_repeated};
use thalweg_client::{Client, ClientError, TopicInfo};

use crate::shared::connection::Connection;
use crate::shared::output::{note, with_notes};
use crate::shared::patterns::{matching_topics, no_match};
use crate::shared::preview::Preview;

#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[arg(required = true, value_name = "TOPIC")]
    pub(super) topics: Vec<String>,
    /// Each TOPIC is a regular expression for whole names; a script also needs --yes
    #[arg(short, long)]
    pub(super) regex: bool,
    /// Succeed if the topic does not exist
    #[arg(long)]
    pub(super) if_exists: bool,
    /// Erase for good, also earlier topics of that name, and verify that nothing is left
    #[arg(long)]
    purge: bool,
    /// Purge only the earlier topics, and keep the one that has the name now
    #[arg(long, requires = "purge")]
    pub(super) only_deleted: bool,
    #[command(flatten)]
    pub(super) preview: Preview,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let (admin, mut lost, mut shown) = (client.admin(), Vec::new(), Vec::new());
        remove_repeated(&mut self.topics);
        if self.purge {
            return super::purge::run(&self, &client).await;
        }
        // A refusal must not come after deletions that the dry run, which it ends too, did not show.
        if self.regex || self.preview.is_wanted() || self.topics.len() > 1 {
            let topics =
                if self.regex { matching_topics(&admin, &self.topics).await? } else { self.named(&client).await? };
            if topics.is_empty() && !self.if_exists {
                return Err(no_match());
            }
            lost = self.confirmed(&client, &topics).await?;
            self.topics = topics.iter().map(|topic| topic.name.clone()).collect();
            shown = topics;
        }
        if self.preview.dry_run {
            note("nothing was deleted: --dry-run");
            return self.preview.report(&lost);
        }
        if self.topics.len() > 1 {
            protection::check_deletion(&admin, &Vec::from_iter(self.topics.iter().map(String::as_str))).await?;
        }
        let may_be_missing = self.if_exists || self.regex;
        with_notes(async |notes| change::delete(&admin, &self.topics, &shown, may_be_missing, notes).await).await?;
        self.preview.report(&lost)
    }

    async fn named(&self, client: &Client) -> Result<Vec<TopicInfo>, Failure> {
        let mut found = client.fetch_topics(self.topics.clone(), false).await?;
        Failure::all(self.topics.iter().filter_map(|name| match found.remove(name)? {
            Err(ClientError::UnknownTopic { .. }) if self.if_exists => {
                note(&format!("topic {name} does not exist"));
                None
            }
            topic => Some(topic),
        }))
    }

    async fn confirmed(&self, client: &Client, topics: &[TopicInfo]) -> Result<Vec<LossView>, Failure> {
        let Preview { dry_run, confirm, .. } = &self.preview;
        // A pattern is confirmed on any terminal.
        let asks = !dry_run && (confirm.will_ask() || (self.regex && !confirm.is_given()));
        if topics.is_empty() || !(asks || self.preview.is_wanted()) {
            return Ok(Vec::new());
        }
        let lost = losses::of_deletions(client, topics, &BTreeMap::new()).await?;
        lost.iter().for_each(|loss| note(&loss.description));
        if asks {
            confirm.ask()?;
            losses::check_not_replaced(&client.admin(), topics).await?;
        }
        Ok(lost)
    }
}
