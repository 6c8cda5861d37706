//! `thalweg topic delete`.

use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::losses::{self, LossView};
use thalweg_admin::topic::{change, protection};
use thalweg_client::admin::Admin;
use thalweg_client::{Client, ClientError, TopicInfo};

use crate::shared::connection::Connection;
use crate::shared::output::{note, with_notes};
use crate::shared::patterns::{matching_topics, no_match};
use crate::shared::preview::Preview;

#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Each TOPIC is a regular expression for whole names; a script also needs --yes
    #[arg(short, long)]
    regex: bool,
    /// Succeed if the topic does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    preview: Preview,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let (admin, mut lost) = (client.admin(), Vec::new());
        if self.regex || self.preview.is_wanted() {
            let topics =
                if self.regex { matching_topics(&admin, &self.topics).await? } else { self.named(&admin).await? };
            if topics.is_empty() && !self.if_exists {
                return Err(no_match());
            }
            lost = self.confirmed(&client, &topics).await?;
            self.topics = topics.into_iter().map(|topic| topic.name).collect();
        }
        if self.preview.dry_run {
            note("nothing was deleted: --dry-run");
            return self.preview.report(&lost);
        }
        // A refusal must not come after deletions that the dry run, which it ends too, did not show.
        if self.topics.len() > 1 {
            protection::check_deletion(&admin, &Vec::from_iter(self.topics.iter().map(String::as_str))).await?;
        }
        for name in &self.topics {
            with_notes(async |notes| change::delete(&admin, name, self.if_exists || self.regex, notes).await).await?;
        }
        self.preview.report(&lost)
    }

    async fn named(&self, admin: &Admin) -> Result<Vec<TopicInfo>, Failure> {
        let mut topics = Vec::new();
        for name in &self.topics {
            match admin.topic(name).await {
                Err(ClientError::UnknownTopic { .. }) if self.if_exists => {
                    note(&format!("topic {name} does not exist"))
                }
                topic => topics.push(topic?),
            }
        }
        Ok(topics)
    }

    async fn confirmed(&self, client: &Client, topics: &[TopicInfo]) -> Result<Vec<LossView>, Failure> {
        let Preview { dry_run, confirm, .. } = &self.preview;
        // A pattern is confirmed on any terminal.
        let asks = !dry_run && (confirm.will_ask() || (self.regex && !confirm.is_given()));
        if topics.is_empty() || !(asks || self.preview.is_wanted()) {
            return Ok(Vec::new());
        }
        let counted = stream::iter(topics).map(|topic| losses::of_deletion(client, topic)).buffered(COUNTED_AT_ONCE);
        let lost: Vec<LossView> = counted.try_collect().await?;
        lost.iter().for_each(|loss| note(&loss.description));
        if asks {
            confirm.ask()?;
            losses::check_not_replaced(&client.admin(), topics).await?;
        }
        Ok(lost)
    }
}

const COUNTED_AT_ONCE: usize = 32;
