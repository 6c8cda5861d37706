//! `thalweg group offset-delete`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::group::PLACE_LOST;
use thalweg_admin::selection::{Selection, among};
use thalweg_client::ClientError;
use thalweg_client::admin::GroupKind;
use thalweg_common::text::shell_word;
use thalweg_model::{ErrorCode, TopicPartition};

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::note;

#[derive(Debug, Args)]
#[command(after_help = "Consumers then start at the position that their auto.offset.reset selects.")]
pub(crate) struct OffsetDelete {
    group: String,
    /// A topic, or topic:partition,partition; may be repeated
    #[arg(long = "topic", short = 't', required = true, value_name = "TOPIC")]
    topics: Vec<Selection>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl OffsetDelete {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let (group, name) = (&self.group, shell_word(&self.group));
        // Says so if there is no such group.
        if admin.group_details(group).await?.kind == GroupKind::Share {
            if self.topics.iter().any(|selection| !selection.partitions.is_empty()) {
                return Err(Failure::usage("a share group's offsets are deleted by topic; leave out the partitions"));
            }
            let topics: Vec<&str> = self.topics.iter().map(|selection| selection.topic.as_str()).collect();
            let loss = format!("This deletes the offsets of group {name} in {}. {PLACE_LOST}", topics.join(", "));
            self.confirm.ask_if_typed(&[loss])?;
            admin.delete_share_offsets(group, &topics).await?;
            note(&format!("deleted the offsets of group {name} in {}", topics.join(", ")));
            return Ok(());
        }
        let committed = admin.group_offsets(group).await?;
        let chosen = among(&committed, &self.topics)
            .map_err(|topic| Failure::not_found(format!("group {name} has no committed offset for {topic}")))?;
        let chosen: Vec<TopicPartition> = chosen.into_iter().collect();
        self.confirm
            .ask_if_typed(&[format!("This deletes {} offset(s) of group {name}. {PLACE_LOST}", chosen.len())])?;
        match admin.delete_group_offsets(group, &chosen).await {
            Err(ClientError::Broker { code: ErrorCode::GroupSubscribedToTopic, .. }) => Err(Failure::failed(format!(
                "members of group {name} are subscribed to the topic; stop them, or see --live in `thalweg group seek --help`"
            ))),
            result => {
                result?;
                note(&format!("deleted {} offset(s) of group {name}", chosen.len()));
                Ok(())
            }
        }
    }
}
