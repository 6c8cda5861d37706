//! Deletes the records before a position.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use thalweg_client::admin::Admin;
use thalweg_client::{Client, Isolation};
use thalweg_common::time;
use thalweg_model::{ErrorCode, Offset, TopicPartition};

use super::protection;
use crate::failure::Failure;
use crate::position::{LogOffsets, Position};
use crate::selection::{Selection, existing};
use crate::{Notes, clients};

pub struct Trim {
    /// The log start offset before and after.
    pub cuts: BTreeMap<TopicPartition, (Offset, Offset)>,
}

impl Trim {
    /// # Errors
    /// The position is beyond the end of a selected partition.
    pub async fn plan(client: &Client, selections: &[Selection], to: Position) -> Result<Trim, Failure> {
        let partitions = existing(&client.admin(), selections).await?;
        let logs = LogOffsets::ask(client, &partitions, to, Isolation::ReadUncommitted).await?;
        let mut cuts = BTreeMap::new();
        for tp in partitions {
            let start = logs.start(&tp);
            if let Some(beyond) = logs.beyond_end(&tp, start, time::now()) {
                return Err(beyond.refusal("--to"));
            }
            if let (Some(start), Some(to)) = (start, logs.resolve(&tp, start)) {
                cuts.insert(tp, (start, to));
            }
        }
        Ok(Trim { cuts })
    }

    pub async fn apply(&self, admin: &Admin) -> Result<(), Failure> {
        // The leaders would trim the other topics, which neither the refusal nor a dry run shows.
        if self.topics().len() > 1 && self.cuts.values().any(|(start, to)| to > start) {
            self.check(admin).await?;
        }
        let before = self.cuts.iter().filter(|(_, (start, to))| to > start).map(|(tp, (_, to))| (tp.clone(), *to));
        let Err(error) = admin.delete_records(&before.collect()).await else { return Ok(()) };
        // The response has no message.
        if error.code() == Some(ErrorCode::PolicyViolation) {
            self.check(admin).await?;
        }
        Err(error.into())
    }

    /// Fails if a topic's settings refuse the trim. Passes if the user may not read them.
    pub async fn check(&self, admin: &Admin) -> Result<(), Failure> {
        let topics = Vec::from_iter(self.topics());
        protection::check(admin, &topics, "a trim").await?;
        for (topic, policy) in admin.describe_topics_config(topics, "cleanup.policy").await? {
            if policy.value.as_deref() == Some("compact") {
                let message = format!(
                    "topic {topic} is only compacted; produce a null value to delete a key, or set cleanup.policy to \
                     compact,delete, which also applies the topic's retention"
                );
                return Err(Failure::failed(message).with_error_code(ErrorCode::PolicyViolation));
            }
        }
        Ok(())
    }

    /// Names the live readers and writers of the topics that lose records.
    pub async fn live_clients(&self, client: &Client) -> Notes {
        let losing = self.cuts.iter().filter(|(_, (start, to))| to > start).map(|(tp, _)| tp.topic.as_str());
        clients::live_on(client, &Vec::from_iter(BTreeSet::from_iter(losing))).await.into_values().collect()
    }

    /// The topics that a refusal concerns: those that lose records, or all if none does.
    fn topics(&self) -> BTreeSet<&str> {
        let loses_any = self.cuts.values().any(|(start, to)| to > start);
        self.cuts.iter().filter(|(_, (start, to))| to > start || !loses_any).map(|(tp, _)| tp.topic.as_str()).collect()
    }

    pub fn views(&self) -> impl Iterator<Item = CutView<'_>> {
        self.cuts.iter().map(|(tp, (start, to))| CutView {
            topic: tp.topic.as_str(),
            partition: tp.partition.0,
            from: start.0,
            to: to.0,
            deleted: to.0 - start.0,
        })
    }
}

#[derive(Serialize)]
pub struct CutView<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub from: i64,
    pub to: i64,
    pub deleted: i64,
}
