//! `thalweg topic delete --purge`.

use std::collections::BTreeSet;

use thalweg_admin::failure::Failure;
use thalweg_admin::topic::erase::Erasure;
use thalweg_admin::topic::losses::{self, LossView};
use thalweg_client::{Client, ClientError, TopicInfo};
use thalweg_inspect::undeletion::DeletedTopic;
use thalweg_model::TopicName;

use super::delete::Delete;
use crate::shared::output::note;
use crate::shared::patterns::{matcher, matching_topics, no_match};

/// What goes under the given names.
struct Doomed {
    names: Vec<String>,
    existing: Vec<TopicInfo>,
    deleted: Vec<DeletedTopic>,
}

pub(super) async fn run(verb: &Delete, client: &Client) -> Result<(), Failure> {
    let doomed = Doomed::find(verb, client).await?;
    if doomed.names.is_empty() && !verb.if_exists {
        return Err(no_match());
    }

    let (preview, lost) = (&verb.preview, doomed.losses(client).await?);
    if verb.regex && !preview.dry_run && !preview.confirm.is_given() && !lost.is_empty() {
        lost.iter().for_each(|loss| note(&loss.description));
        preview.confirm.ask()?;
    } else {
        preview.show(&lost)?;
    }
    if preview.dry_run {
        note("nothing was deleted: --dry-run");
        return preview.report(&lost);
    }

    let mut erasure = Erasure::begin(client, &doomed.names).await;
    let ids = Vec::from_iter(doomed.existing.iter().map(|topic| (topic.name.as_str(), topic.id)));
    let results = client.admin().delete_topics_by_id(&ids).await;
    let refusals = results.into_iter().filter(|result| !matches!(result, Err(ClientError::UnknownTopic { .. })));
    Failure::all(refusals).map_err(|failure| failure.at("nothing was purged, but some may be deleted"))?;
    erasure.purge_deleted(client, &doomed.names).await?;
    preview.report(&lost)?;
    erasure.check()?;

    // A mistyped name must not look erased.
    erasure.known.extend(doomed.existing.into_iter().map(|topic| topic.name));
    erasure.known.extend(doomed.deleted.into_iter().map(|topic| topic.name));
    let outcomes = doomed.names.iter().map(|name| {
        let unknown = format!("the cluster knows no {}topic {name}", if verb.only_deleted { "deleted " } else { "" });
        match erasure.known.contains(name) {
            true if verb.only_deleted => {
                note(&format!("purged the deleted topics named {name}: no broker or bucket has their records"))
            }
            true => note(&format!("purged topic {name}: no broker or bucket has its records")),
            false if verb.if_exists => note(&unknown),
            false => return Err(Failure::not_found(unknown)),
        }
        Ok(())
    });
    Failure::all(outcomes).map(drop)
}

impl Doomed {
    async fn find(verb: &Delete, client: &Client) -> Result<Doomed, Failure> {
        if !verb.regex {
            Failure::all(
                verb.topics
                    .iter()
                    .map(|name| TopicName::check(name).map_err(|error| Failure::usage(error.to_string()))),
            )?;
        }
        let too_old = || Failure::failed("the cluster is not Thalweg, or too old for --purge; nothing was deleted");
        let mut deleted = thalweg_calls::deleted_topics(&client.admin()).await?.ok_or_else(too_old)?;
        let existing = match (verb.only_deleted, verb.regex) {
            (true, _) => Vec::new(),
            (false, true) => matching_topics(&client.admin(), &verb.topics).await?,
            (false, false) => {
                let found = client.fetch_topics(verb.topics.clone(), false).await?.into_values();
                Failure::all(found.filter(|topic| !matches!(topic, Err(ClientError::UnknownTopic { .. }))))?
            }
        };

        let names = if verb.regex {
            let matches = matcher(&verb.topics)?;
            let names = deleted.iter().map(|topic| &topic.name).filter(|name| matches(name));
            BTreeSet::from_iter(names.chain(existing.iter().map(|topic| &topic.name)).cloned())
        } else {
            BTreeSet::from_iter(verb.topics.iter().cloned())
        };
        deleted.retain(|topic| names.contains(&topic.name));
        Ok(Doomed { names: Vec::from_iter(names), existing, deleted })
    }

    /// # Errors
    /// A topic is protected.
    async fn losses(&self, client: &Client) -> Result<Vec<LossView>, Failure> {
        let mut lost = Vec::new();
        if !self.existing.is_empty() {
            lost = losses::of_purges(client, &self.existing).await?;
        }
        lost.extend(self.deleted.iter().map(|DeletedTopic { name, topic_id, .. }| LossView {
            topics: vec![name.clone()],
            deletes_records: true,
            description: format!(
                "This erases the deleted topic {name} with the id {topic_id}, which can still be restored."
            ),
            ..LossView::default()
        }));
        Ok(lost)
    }
}
