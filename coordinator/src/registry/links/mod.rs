//! Cluster links: their settings, and the topics, offsets, ACLs and quotas that they copy. See docs/migrate/links.md.

mod deletions;
mod failback;
mod groups;
mod items;
mod missing;
mod moved;
mod pauses;
mod promotion;
pub(super) mod table;
mod topics;

use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1::link_change::Kind;
use thalweg_proto::v1::record::Kind as RecordKind;
use thalweg_proto::v1::{KafkaError, LinkChange, LinkRecord, LinkUpdate, Record, command};

pub(crate) use self::deletions::held_offsets;
pub(super) use self::failback::{lowered_offsets, lowered_queues};
pub(super) use self::groups::restarted_retention;
pub(super) use self::moved::check_deletion;
pub(super) use self::pauses::decides_pause;
use self::table::LinkId;
use super::context::Context;
use super::outcome::Outcome;
use super::state::{State, topic_id};
use super::{error, ok};

type Checked = Result<(), KafkaError>;
/// A result for each item of the change, or the refusal of all.
type Decided = Result<Vec<Checked>, KafkaError>;

/// One change of an existing link, and the records that it has come to so far.
struct Change<'a> {
    state: &'a State,
    context: &'a Context,
    id: LinkId,
    link: &'a LinkRecord,
    records: Vec<Record>,
}

pub(super) fn decide(state: &State, context: &Context, request: &LinkChange) -> (Outcome, Vec<Record>) {
    match try_decide(state, context, request) {
        Ok((results, records)) => {
            let results = results.into_iter().map(|checked| checked.err().unwrap_or_else(ok));
            (Outcome::ChangedLink(results.collect()), records)
        }
        Err(refused) => (Outcome::Refused(refused), Vec::new()),
    }
}

/// Adds what the `records` of a local command mean for the links.
pub(super) fn with_consequences(
    state: &State,
    context: &Context,
    kind: &command::Kind,
    mut records: Vec<Record>,
) -> Vec<Record> {
    if matches!(kind, command::Kind::DeleteTopics(_) | command::Kind::ChangeRestorable(_)) {
        records.extend(topics::released_removals(state, &records));
    }
    if state.links.links().next().is_none() {
        return records;
    }
    let mut all = groups::consequences(state, context, kind, &records);
    all.extend(topics::consequences(state, &records));
    all.extend(items::consequences(state, &records));
    let widened = moved::keep_wide_acls(state, &records);
    // The command's own offsets replace those whose retention starts again.
    all.extend(records);
    all.extend(widened);
    all
}

/// Only its link adds partitions to a topic that is not promoted.
pub(super) fn check_growth(state: &State, name: &str) -> Checked {
    let Some((link, _)) = state.topic(name).and_then(|topic| state.links.unpromoted(name, topic.id)) else {
        return Ok(());
    };
    let message =
        format!("link '{}' copies topic '{name}'; add the partitions at the source, or promote the topic", link.name);
    Err(error(ErrorCode::PolicyViolation, message))
}

pub(super) fn needs_complete_links(change: &LinkChange) -> bool {
    let has_new_settings =
        |link: &LinkRecord| link.copies_wide_acls || link.skips_schemas || !link.schema_registry_url.is_empty();
    match &change.kind {
        Some(Kind::Create(link)) => has_new_settings(link),
        Some(Kind::Update(update)) => update.after.as_ref().is_some_and(has_new_settings),
        kind => matches!(
            kind,
            Some(Kind::NoteMissing(_) | Kind::FollowGroupSettings(_) | Kind::DeleteOffsets(_) | Kind::ListHeld(_))
        ),
    }
}

pub(super) fn needs_standby(change: &LinkChange) -> bool {
    let has_new_settings = |link: &LinkRecord| link.is_standby || link.is_reversing || link.is_promoted;
    match &change.kind {
        Some(Kind::Create(link)) => has_new_settings(link),
        Some(Kind::Update(update)) => update.after.as_ref().is_some_and(has_new_settings),
        Some(Kind::Hold(hold)) => {
            !hold.items.is_empty()
                || hold.topics.iter().any(|topic| topic.reversal_count > 0 || !topic.source_term.is_empty())
        }
        Some(Kind::Rewind(rewind)) => rewind.deletes_topic,
        _ => false,
    }
}

fn has_standby(state: &State) -> bool {
    state.feature_level(super::features::VERSION) >= thalweg_proto::LEVEL_OF_STANDBY
}

fn has_complete_links(state: &State) -> bool {
    state.feature_level(super::features::VERSION) >= thalweg_proto::LEVEL_OF_COMPLETE_LINKS
}

/// Whether the link has been promoted, and copies no topic any more. A poll that began earlier must then change nothing.
fn is_finished(state: &State, id: LinkId) -> bool {
    let all = || state.links.topics_of(id);
    let is_promoted = state.links.link(id).is_some_and(|link| link.is_promoted);
    has_complete_links(state)
        && !all().any(|topic| topic.follows_source() && topics::unpromoted_id(state, topic).is_some())
        && (is_promoted || all().any(|topic| !topic.follows_source()))
}

fn try_decide(
    state: &State,
    context: &Context,
    request: &LinkChange,
) -> Result<(Vec<Checked>, Vec<Record>), KafkaError> {
    let id = topic_id(&request.link_id).map_err(|_| invalid("a link's id has 16 bytes"))?;
    let kind = request.kind.as_ref().ok_or_else(|| invalid("the change is of an unknown kind"))?;
    // Also at a promotion, because the link may come from an earlier level.
    let needs_own_ids = matches!(kind, Kind::Create(_) | Kind::Promote(_));
    let mut records =
        Vec::from_iter(super::schemas::enter_own_range(state, id.0).filter(|_| needs_own_ids).map(record));
    if let Kind::Create(link) = kind {
        records.push(create(state, context, id, link)?);
        return Ok((Vec::new(), records));
    }
    let link = state.links.link(id).ok_or_else(|| error(ErrorCode::ResourceNotFound, "the link was deleted"))?;
    let mut change = Change { state, context, id, link, records };
    let sender = || check_sender(state, request);
    // What was read before a pause must not arrive after it.
    let supervisor = || sender().and_then(|_| check_running(link));
    let results = match kind {
        Kind::Create(_) | Kind::ListHeld(_) => Ok(Vec::new()),
        Kind::FollowItems(_)
        | Kind::FollowLimits(_)
        | Kind::FollowGroupSettings(_)
        | Kind::FollowPauses(_)
        | Kind::NoteMissing(_)
            if is_finished(state, id) =>
        {
            Ok(Vec::new())
        }
        Kind::Update(update) => change.update(update),
        Kind::Remove(_) => change.remove(),
        Kind::Promote(promotion) => change.promote(promotion),
        Kind::CancelPromotion(topics) => change.cancel_promotion(&topics.names),
        Kind::Hold(hold) => change.hold(hold),
        Kind::Rewind(rewind) => change.rewind(rewind),
        Kind::Retry(topics) => change.retry(&topics.names),
        Kind::FollowTopics(source) => supervisor().map(|()| change.follow_topics(request, &source.topics)),
        Kind::FollowOffsets(source) => supervisor().map(|()| change.follow_offsets(&source.groups)),
        Kind::FollowItems(source) => supervisor().and_then(|()| change.follow_items(source)),
        Kind::FollowLimits(source) => supervisor().map(|()| change.follow_limits(&source.limits)),
        Kind::FollowGroupSettings(source) => supervisor().map(|()| change.follow_group_settings(&source.settings)),
        Kind::FollowPauses(source) => supervisor().map(|()| change.follow_pauses(&source.groups)),
        Kind::DeleteOffsets(source) => supervisor().map(|()| change.delete_offsets(&source.groups)),
        Kind::NoteMissing(changes) => supervisor().map(|()| change.note_missing(changes)),
        Kind::StopCopying(topics) => supervisor().and_then(|()| change.stop_copying(&topics.names)),
        Kind::Report(reports) => sender().map(|sender| change.report(sender, &reports.reports)),
    };
    Ok((results?, change.records))
}

fn create(state: &State, context: &Context, id: LinkId, link: &LinkRecord) -> Result<Record, KafkaError> {
    link.check_settings().map_err(invalid)?;
    if link.source_cluster_id.is_empty() || state.cluster_id() == Some(&link.source_cluster_id) {
        return Err(invalid("the source must be another cluster, and must have a cluster id"));
    }
    if state.links.links().any(|(other_id, other)| other_id == id || other.name == link.name) {
        return Err(error(ErrorCode::DuplicateResource, format!("link '{}' exists already", link.name)));
    }
    if state.links.links().count() >= LINKS_MAX {
        return Err(error(ErrorCode::PolicyViolation, format!("a cluster has at most {LINKS_MAX} links; delete some")));
    }
    let link_id = super::state::id_bytes(id);
    Ok(record(RecordKind::Link(LinkRecord { link_id, created_at_ms: context.time.0, removed: false, ..link.clone() })))
}

impl Change<'_> {
    fn push(&mut self, kind: RecordKind) {
        self.records.push(record(kind));
    }

    fn update(&mut self, update: &LinkUpdate) -> Decided {
        let LinkRecord { link_id, name, source_cluster_id, created_at_ms, deletion_count, .. } = self.link.clone();
        let wanted = update.after.clone().unwrap_or_default();
        let after =
            LinkRecord { link_id, name, source_cluster_id, created_at_ms, deletion_count, removed: false, ..wanted };
        after.check_settings().map_err(invalid)?;
        if update.before.as_ref() != Some(self.link) {
            let message = format!("link '{}' was changed meanwhile; try again", after.name);
            return Err(error(ErrorCode::InvalidUpdateVersion, message));
        }
        if after != *self.link {
            self.push(RecordKind::Link(after));
        }
        Ok(Vec::new())
    }

    /// The topics, offsets, ACLs and quotas stay, as local ones.
    fn remove(&mut self) -> Decided {
        let (state, name) = (self.state, &self.link.name);
        let mut linked = state.links.topics_of(self.id).filter(|topic| topics::unpromoted_id(state, topic).is_some());
        if let Some(first) = linked.next() {
            return Err(invalid(format!(
                "link '{name}' has {} topics that are not promoted, such as '{}'; promote them, or pause the link and delete them",
                linked.count() + 1,
                first.name
            )));
        }
        for topic in state.links.topics_of(self.id) {
            self.records.extend(topics::released(state, topic));
        }
        self.release_groups();
        self.release_items();
        self.push(RecordKind::Link(LinkRecord {
            link_id: self.link.link_id.clone(),
            removed: true,
            ..Default::default()
        }));
        Ok(Vec::new())
    }
}

fn check_sender(state: &State, request: &LinkChange) -> Result<NodeId, KafkaError> {
    let sender = NodeId(request.broker_id);
    if state.broker(sender).is_some_and(|broker| broker.epoch == request.broker_epoch) {
        return Ok(sender);
    }
    Err(error(
        ErrorCode::StaleBrokerEpoch,
        format!("broker {sender} is not registered at epoch {}", request.broker_epoch),
    ))
}

fn check_running(link: &LinkRecord) -> Checked {
    if link.is_paused {
        return Err(invalid(format!("link '{0}' is paused; run: thalweg link resume {0}", link.name)));
    }
    Ok(())
}

fn record(kind: RecordKind) -> Record {
    Record { kind: Some(kind) }
}

fn invalid(message: impl Into<String>) -> KafkaError {
    error(ErrorCode::InvalidRequest, message)
}

fn checked(result: Option<KafkaError>) -> Checked {
    result.filter(|error| error.code != 0).map_or(Ok(()), Err)
}

fn shortened(failure: &str) -> String {
    thalweg_model::limits::prefix(failure, FAILURE_BYTES_MAX).to_owned()
}

const LINKS_MAX: usize = 100;
const FAILURE_BYTES_MAX: usize = 1_000;
