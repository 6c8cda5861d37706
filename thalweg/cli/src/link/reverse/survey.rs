//! Chooses the topics to reverse, and refuses a failback in the wrong direction.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::status::LinkStatus;
use thalweg_calls::link::catalog::topic_configs;
use thalweg_calls::link::groups::{GroupPositions, Subscription, group_offsets};
use thalweg_client::{Client, Metadata, TopicInfo};
use thalweg_inspect::link::{ConfigValue, LinkPlan, LinkSettings, LinkSummary, LinkedState, LinkedTopic};
use thalweg_model::collect::CollectTree;
use thalweg_wire::re2::Alphabet;

use super::configs::{self, Comparison, Values};
use crate::shared::patterns::{matcher, matcher_in};

/// The topics that match a link's patterns.
#[derive(Default)]
pub(super) struct Survey {
    pub pending: Vec<Subject>,
    /// The link copies them already.
    pub done: Vec<LinkedTopic>,
    pub local_only: Vec<String>,
    /// Those of `local_only` that the source has promoted and then deleted, and that are no subject for a deletion here.
    pub deleted: Vec<String>,
    pub source_only: Vec<String>,
    /// They have offsets in reversed topics here, or only a subscription, and the source has recorded their deletion.
    pub deleted_groups: Vec<String>,
    /// Likewise, without that record.
    pub local_only_groups: Vec<String>,
    /// The source is a promoted standby, and no topic is left on either side that could show the direction.
    is_emptied: bool,
    /// Pending topics that are not held yet, and that the source shows no promotion of.
    unproven: Vec<String>,
    /// The source's link that has promoted all pending topics. Its `topics` match only those that the source has deleted.
    pub source_link: Option<Box<LinkSettings>>,
    /// That link is no standby, and has no copied ACL that would show its access to them.
    may_lack_acls: bool,
    may_lack_quotas: bool,
}

/// A topic to reverse, or to delete as the source has.
pub(super) struct Subject {
    pub local: TopicInfo,
    /// `None` if the source has deleted its promoted copy. It may have another topic of that name.
    pub source: Option<TopicInfo>,
    /// On either side.
    pub is_compacted: bool,
    /// The source's promoted copy of this topic, while the source has that link.
    pub promoted: Option<LinkedTopic>,
    pub reversal_count: u32,
    pub configs: Comparison,
}

/// By topic, partition and group.
pub(super) type GroupOffsets = BTreeMap<String, BTreeMap<i32, BTreeMap<String, Option<i64>>>>;

impl Survey {
    pub(super) async fn take(local: &Client, source: &Client, link: &LinkSummary) -> Result<Survey, Failure> {
        let (here, there) = (local.fetch_all_metadata().await?, source.fetch_all_metadata().await?);
        if there.cluster_id.as_ref() != Some(&link.source_cluster_id) {
            return Err(Failure::failed(format!(
                "the source of link {} is cluster {}, but this command finds another one at --from",
                link.name, link.source_cluster_id
            )));
        }
        let our_links = links(local, &here).await?;
        // Kafka has no links, and the login may not be allowed to see them.
        let mut their_links = links(source, &there).await.unwrap_or_default();
        their_links.retain(|status| here.cluster_id.as_ref() == Some(&status.link.source_cluster_id));
        let (ours, mut theirs) = (by_topic(&our_links), by_topic(&their_links));
        if link.settings.is_standby {
            for deleted in deleted_copies(&their_links, &here, &ours) {
                theirs.entry(deleted.1.name.as_str()).or_insert(deleted);
            }
        }

        let (is_included, is_excluded) = (matcher(&link.settings.topics)?, matcher(&link.settings.excluded_topics)?);
        let is_new = |name: &&String| !here.topics.contains_key(*name) && is_included(name) && !is_excluded(name);
        let mut survey =
            Survey { source_only: there.topics.keys().filter(is_new).cloned().collect(), ..Survey::default() };
        for (name, topic) in &here.topics {
            if topic.is_internal || !is_included(name) || is_excluded(name) {
                continue;
            }
            let (ours, theirs) = (ours.get(name.as_str()).copied(), theirs.get(name.as_str()).copied());
            let is_deleted = theirs.is_some_and(|(_, copy)| copy.partition_count == 0);
            let counterpart = there.topics.get(name);
            if counterpart.is_none() && !is_deleted {
                if let Some((holder, _)) = ours.filter(|(_, stored)| stored.needs_rewind) {
                    return Err(Failure::failed(format!(
                        "the source no longer lists {name}; allow Describe there, or make the topic writable as it is \
                         with `thalweg link promote {holder} --topics {name} --force`"
                    )));
                }
                survey.local_only.push(name.clone());
                continue;
            }
            check_direction(&link.name, ours, theirs)?;
            let is_promoted = ours.is_some_and(|(_, stored)| stored.state == LinkedState::Promoted);
            if let Some((_, stored)) = ours.filter(|(_, stored)| !stored.needs_rewind && !is_promoted) {
                survey.done.push(stored.clone());
                continue;
            }
            if ours.is_none() && theirs.is_none() {
                survey.unproven.push(name.clone());
            }
            survey.pending.push(Subject {
                local: topic.clone(),
                source: counterpart.filter(|_| !is_deleted).cloned(),
                is_compacted: false,
                promoted: theirs.map(|(_, stored)| stored.clone()),
                reversal_count: ours.map_or(0, |(_, stored)| stored.reversal_count.saturating_add(is_promoted.into())),
                configs: Comparison::default(),
            });
        }
        // A deleted topic is set aside whole, so it may fill the disk.
        survey.pending.sort_by_key(|subject| subject.source.is_none());

        let has_all = |status: &&LinkStatus| {
            let holder = |subject: &Subject| theirs.get(subject.local.name.as_str()).map(|(link, _)| *link);
            survey.pending.iter().all(|subject| holder(subject) == Some(status.link.name.as_str()))
        };
        let is_deleted = |name: &&String| {
            their_links.iter().filter_map(|status| status.topic(name)).any(|topic| topic.stored.partition_count == 0)
        };
        let source_link = their_links.iter().find(has_all).filter(|_| !survey.pending.is_empty());
        survey.deleted = survey.local_only.iter().filter(is_deleted).cloned().collect();
        let gone = survey.pending.iter().filter(|subject| subject.source.is_none()).map(|subject| &subject.local.name);
        let gone: Vec<String> = gone.chain(&survey.deleted).cloned().collect();
        survey.source_link = source_link.map(|status| Box::new(copied_by(status, &gone)));
        if let Some(status) = source_link.filter(|status| !status.link.settings.is_standby) {
            (survey.may_lack_acls, survey.may_lack_quotas) = (!status.has_acls, !status.has_quotas);
        }

        // A link that was promoted without topics has followed the promotion that the source's deleted topics record.
        let is_promoted_here = our_links.iter().any(|status| status.link.name == link.name && status.link.is_promoted);
        let is_emptied = |status: &LinkStatus| {
            status.link.settings.is_standby
                && status.is_finished()
                && !status.link.is_reversing
                && status.topics.iter().all(|topic| topic.stored.partition_count == 0)
                && (status.link.is_promoted || !is_promoted_here)
        };
        survey.is_emptied =
            survey.done.is_empty() && survey.local_only.is_empty() && their_links.iter().any(is_emptied);

        let is_selected = matcher_in(&link.settings.groups, Alphabet::Unicode)?;
        let deleted_groups = source_link.map(copied_and_deleted_groups).transpose()?.unwrap_or_default();
        let absent =
            survey.groups_absent_at_source(local, source, |name| is_included(name) && !is_excluded(name)).await?;
        (survey.deleted_groups, survey.local_only_groups) =
            absent.into_iter().partition(|id| deleted_groups.contains(id) && is_selected(id));
        survey.read_configs(local, source).await?;
        Ok(survey)
    }

    /// Whether this cluster has yet to follow a promotion of the source.
    pub(super) fn has_work(&self) -> bool {
        !self.pending.is_empty() || self.is_emptied
    }

    /// The way out if the plan removes items that the source may lack only because its link could not read them.
    pub(super) fn doubt_about_removals(&self, plan: &LinkPlan) -> Option<String> {
        let (items, flag) = if self.may_lack_acls && !plan.removed_acls.is_empty() {
            ("ACLs", "--acls=false")
        } else if self.may_lack_quotas && plan.removes_quotas {
            ("quotas", "--quotas=false")
        } else {
            return None;
        };
        Some(format!(
            "the source lacks {items} of this cluster, and its link may never have copied them; --dry-run lists them. \
             To keep them, give {flag}. If they were removed at the source, give --force"
        ))
    }

    /// The groups that have offsets in reversed topics here, and none at the source. Also those that the source does not list, and
    /// that will have only a subscription here, which a link copies.
    async fn groups_absent_at_source(
        &self,
        local: &Client,
        source: &Client,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, Failure> {
        if self.pending.is_empty() {
            return Ok(Vec::new());
        }
        let (here, there) = (positions(local).await?, positions(source).await?);
        let names = |is_reversed: bool| {
            let subjects = self.pending.iter().filter(|subject| subject.source.is_some() == is_reversed);
            subjects.map(|subject| subject.local.name.as_str()).collect_tree::<BTreeSet<_>>()
        };
        let (reversed, deleted) = (names(true), names(false));
        let is_copied = |one: &Subscription| !one.patterns.is_empty() || one.names.iter().any(|name| is_selected(name));
        let absent = here.into_iter().filter(|(id, GroupPositions { offsets, subscription })| {
            if offsets.iter().any(|one| reversed.contains(one.topic.as_str())) {
                return there.get(id).is_none_or(|theirs| theirs.offsets.is_empty());
            }
            offsets.iter().all(|one| deleted.contains(one.topic.as_str()))
                && subscription.as_ref().is_some_and(is_copied)
                && !there.contains_key(id)
        });
        Ok(absent.map(|(id, _)| id).collect())
    }

    /// Equal records do not show which cluster took over, and equal names do not show that either did.
    pub(super) fn check_successor(&self) -> Result<(), Failure> {
        let Some(first) = self.unproven.first() else { return Ok(()) };
        Err(Failure::failed(format!(
            "the source shows no promotion from this cluster for {} topic(s), such as {first}, so its records may be \
             older or unrelated. Check --from, --topics, and that the login may describe that cluster. If this is the \
             old primary, add --force, at first with --dry-run",
            self.unproven.len()
        )))
    }

    /// The source's log starts would undo a longer retention that stays here.
    pub(super) fn check_trims(&self, settings: &LinkSettings) -> Result<(), Failure> {
        let keeps_retention = |subject: &&Subject| {
            subject.configs.differences.iter().any(|one| one.is_kept && one.key.starts_with("retention."))
        };
        let Some(subject) = self.pending.iter().find(keeps_retention).filter(|_| settings.follows_trims) else {
            return Ok(());
        };
        Err(Failure::failed(format!(
            "{} has another retention at the source, and --follow-trims would delete here what that has deleted. Give \
             --follow-trims=false, or set the same retention in both clusters",
            subject.local.name
        )))
    }

    async fn read_configs(&mut self, local: &Client, source: &Client) -> Result<(), Failure> {
        let reversed: Vec<&mut Subject> = self.pending.iter_mut().filter(|subject| subject.source.is_some()).collect();
        let names: Vec<&str> = reversed.iter().map(|subject| subject.local.name.as_str()).collect();
        let (ours, theirs) = (configs_of(local, &names).await?, configs_of(source, &names).await?);
        for ((subject, ours), theirs) in reversed.into_iter().zip(ours).zip(theirs) {
            let mut policies = [&ours, &theirs].into_iter().filter_map(|values| values.get("cleanup.policy"));
            subject.is_compacted = policies.any(|policy| policy.value.to_lowercase().contains("compact"));
            let changed = subject.promoted.as_ref().and_then(|topic| topic.changed_configs.as_deref());
            subject.configs = configs::compare(&ours, &theirs, changed);
        }
        Ok(())
    }
}

pub(super) async fn links(client: &Client, cluster: &Metadata) -> Result<Vec<LinkStatus>, Failure> {
    LinkStatus::fetch_from(&client.admin(), cluster, "", &mut Notes::new()).await
}

/// Of all groups that the login may describe.
pub(super) async fn offsets(client: &Client) -> Result<GroupOffsets, Failure> {
    let mut all = GroupOffsets::new();
    for (group, positions) in positions(client).await? {
        for one in positions.offsets {
            all.entry(one.topic).or_default().entry(one.partition).or_default().insert(group.clone(), one.offset);
        }
    }
    Ok(all)
}

async fn positions(client: &Client) -> Result<BTreeMap<String, GroupPositions>, Failure> {
    let mut all = BTreeMap::new();
    for (group, positions) in group_offsets(client, &client.admin().groups().await?).await {
        if !positions.as_ref().is_err_and(|error| error.code().is_some() && !error.is_retriable()) {
            all.insert(group, positions?);
        }
    }
    Ok(all)
}

/// What the source's link has copied from here, beside the pending topics.
fn copied_by(status: &LinkStatus, deleted: &[String]) -> LinkSettings {
    let topics = deleted.iter().map(|name| name.replace('.', r"\.")).collect();
    // A standby stores that it could not read or apply them. They are then absent at the source, but were not removed there.
    let lacks =
        |kind: &str| status.stored_missing.iter().any(|one| one.warning.kind == kind && one.warning.subject.is_empty());
    let settings = status.link.settings.clone();
    LinkSettings {
        topics,
        copies_acls: settings.copies_acls && !lacks("acl"),
        copies_quotas: settings.copies_quotas && !lacks("quota"),
        ..settings
    }
}

/// A group that the link no longer selected at the promotion, or whose offsets were missing, was not the copy of the one here.
fn copied_and_deleted_groups(status: &LinkStatus) -> Result<BTreeSet<&String>, Failure> {
    let was_selected = matcher_in(&status.link.settings.groups, Alphabet::Unicode)?;
    let mut groups: BTreeSet<&String> =
        status.deleted_groups.iter().filter(|id| was_selected(id.as_str())).collect_tree();
    for one in status.stored_missing.iter().filter(|one| one.warning.kind == "offsets") {
        groups.remove(&one.warning.subject);
    }
    Ok(groups)
}

async fn configs_of(client: &Client, names: &[&str]) -> Result<Vec<Values>, Failure> {
    let mut configs = topic_configs(client, names).await?;
    let values = names.iter().map(|name| {
        let entries = configs.remove(*name).and_then(Result::ok).ok_or_else(|| {
            Failure::failed(format!("cannot read the configuration of {name}; allow DescribeConfigs in both clusters"))
        })?;
        let values = entries.into_iter().filter_map(|entry| {
            Some((entry.name, ConfigValue { value: entry.value?, is_own: entry.config_source == SET_ON_TOPIC }))
        });
        Ok(values.collect())
    });
    values.collect()
}

/// A topic, and the name of its link.
type Linked<'a> = (&'a str, &'a LinkedTopic);

fn by_topic(links: &[LinkStatus]) -> BTreeMap<&str, Linked<'_>> {
    let all =
        links.iter().flat_map(|status| status.topics.iter().map(|topic| (status.link.name.as_str(), &topic.stored)));
    all.filter(|(_, topic)| topic.partition_count > 0).map(|linked| (linked.1.name.as_str(), linked)).collect_tree()
}

/// The copies of local topics, by id, that a standby has promoted and then deleted. A topic that a link copies here is left out,
/// because a running link deletes no topic.
fn deleted_copies<'a>(theirs: &'a [LinkStatus], here: &Metadata, ours: &BTreeMap<&str, Linked<'_>>) -> Vec<Linked<'a>> {
    let mut copies = Vec::new();
    for status in theirs.iter().filter(|status| status.link.settings.is_standby) {
        for copy in status.topics.iter().map(|topic| &topic.stored) {
            let is_deleted = copy.state == LinkedState::Promoted && copy.partition_count == 0;
            let is_same = here.topics.get(&copy.name).is_some_and(|topic| topic.id.to_base64() == copy.source_topic_id);
            let is_copied = ours
                .get(copy.name.as_str())
                .is_some_and(|(_, stored)| !stored.needs_rewind && stored.state != LinkedState::Promoted);
            if is_deleted && is_same && !is_copied {
                copies.push((status.link.name.as_str(), copy));
            }
        }
    }
    copies
}

fn check_direction(link: &str, ours: Option<Linked<'_>>, theirs: Option<Linked<'_>>) -> Result<(), Failure> {
    let message = match (ours, theirs) {
        (Some((other, topic)), Some((_, later)))
            if topic.state == LinkedState::Promoted && later.supersedes(&topic.term) =>
        {
            if other == link {
                return Ok(());
            }
            format!("link {other} has {}; name that link, which is then reversed", topic.name)
        }
        (Some((_, topic)), Some((other, copy)))
            if topic.state == LinkedState::Promoted && copy.state != LinkedState::Promoted =>
        {
            format!(
                "the source copies {} from this cluster, which has the newer records; first promote link {other} there",
                topic.name
            )
        }
        (Some((_, topic)), Some((other, earlier))) if topic.supersedes(&earlier.term) => format!(
            "this cluster was promoted last, so it has the newer records of {}; reverse link {other} at the source instead",
            topic.name
        ),
        (Some((other, topic)), _) if matches!(topic.state, LinkedState::Clearing | LinkedState::Promoted) => format!(
            "link {other} has promoted {} here, so this cluster may have the newer records. Run this command at the old \
             primary. If that is this cluster, first run `thalweg link delete {other}`",
            topic.name
        ),
        (Some((other, topic)), _) if other != link => {
            format!("link {other} has {} already; name that link, or use --exclude-topics", topic.name)
        }
        (_, Some((other, topic))) if topic.state != LinkedState::Promoted => {
            format!("the source still copies {} from this cluster; first promote link {other} there", topic.name)
        }
        _ => return Ok(()),
    };
    Err(Failure::failed(message))
}

/// DescribeConfigs' number for the source of a value.
const SET_ON_TOPIC: i8 = 1;
