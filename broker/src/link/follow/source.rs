//! Reads the source's metadata in the form that the supervisor's machines take.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};

use thalweg_calls::link::catalog::{self, LogBound};
use thalweg_calls::link::groups;
use thalweg_client::{Client, ClientError, Metadata, TopicInfo};
use thalweg_inspect::limit::LimitReport;
use thalweg_inspect::link::LinkedTopic;
use thalweg_inspect::pause::Pause;
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, MinIsr, NodeId};
use thalweg_proto::v1;
use thalweg_wire::messages::describe_configs::DescribeConfigsResourceResult;

use crate::cluster::context::ClusterContext;
use crate::config::{authorizer, keys};
use crate::link::source::check_cluster_id;
use crate::machine::image::limits::to_record;
use crate::machine::link::follow::findings::Findings;
use crate::machine::link::follow::group_settings::{self, SourceSettings};
use crate::machine::link::follow::items::{Reach, Wanted};
use crate::machine::link::follow::offsets::{Failures, Offsets, SourceGroup, SourceOffset, Unread};
use crate::machine::link::follow::topics::Topics;
use crate::machine::link::follow::{Catalog, Ends, Selection, SourceTopic, SourceValue, subscriptions, warning};

/// The source as of one Metadata response.
pub(super) struct Source<'a> {
    client: &'a Client,
    metadata: Metadata,
    pub catalog: Catalog,
    /// An estimate of the traffic since [`Source::take_bytes`].
    bytes: AtomicUsize,
}

/// What the source has refused. It logs each refusal, so the supervisor asks again only after a pause.
#[derive(Default)]
pub(super) struct Denials {
    pub has_any: bool,
    groups: BTreeMap<String, String>,
    hides_configured_groups: bool,
}

impl<'a> Source<'a> {
    /// # Errors
    /// No broker responds, or another cluster does.
    pub(super) async fn read(client: &'a Client, link: &v1::LinkRecord) -> Result<Source<'a>, String> {
        let metadata = client.fetch_all_metadata().await.map_err(unreachable)?;
        check_cluster_id(link, metadata.cluster_id.as_deref())?;
        let topic = |topic: &TopicInfo| SourceTopic {
            id: topic.id,
            is_internal: topic.is_internal,
            partition_count: topic.error.is_none().then(|| topic.partition_count()),
        };
        let catalog = metadata.topics.iter().map(|(name, info)| (name.clone(), topic(info))).collect();
        let bytes = metadata.topics.iter().map(|(name, topic)| name.len() + ENTRY_BYTES * (1 + topic.partitions.len()));
        Ok(Source { bytes: AtomicUsize::new(bytes.sum()), client, metadata, catalog })
    }

    pub(super) fn take_bytes(&self) -> usize {
        self.bytes.swap(0, Ordering::Relaxed)
    }

    fn count(&self, entry_count: usize) {
        self.bytes.fetch_add(entry_count * ENTRY_BYTES, Ordering::Relaxed);
    }

    /// Passes the configurations of these topics to `topics`. Returns those that failed for another cause than a denial.
    ///
    /// # Errors
    /// No broker responds.
    pub(super) async fn configs(
        &self,
        cluster: &ClusterContext,
        names: &[&str],
        topics: &mut Topics,
        denials: &mut Denials,
    ) -> Result<Findings, String> {
        let mut failures = Findings::default();
        if names.is_empty() {
            return Ok(failures);
        }
        let configs = catalog::topic_configs(self.client, names).await.map_err(unreachable)?;
        let level = cluster.image().level();
        let (image, properties) = (cluster.next_image(), &cluster.config.properties);
        // No topic has the empty name.
        let mut defaults = image.topic_overrides("", cluster.node_id(), &properties.topic_defaults());
        let factor = image.usable_factor(properties.read(keys::DEFAULT_REPLICATION_FACTOR));
        defaults.entry(MinIsr::KEY.to_owned()).or_insert(image.built_in_min_isr().value(factor).to_string());
        for (name, entries) in configs {
            let Some(source) = self.catalog.get(&name) else { continue };
            match entries.map_err(|error| denials.classify(&error)) {
                Ok(entries) => {
                    self.count(entries.len());
                    let values = entries.into_iter().filter_map(source_value);
                    topics.config_read(name, source, Ok(values.collect()), &defaults, level);
                }
                Err(Unread::Denied(cause)) => topics.config_read(name, source, Err(cause), &defaults, level),
                Err(Unread::Failed(cause)) => {
                    let failure = warning("config", &name, format!("the configuration could not be read: {cause}"));
                    failures.warnings.push(failure.clone());
                    failures.doubt(&name, failure);
                }
            }
        }
        Ok(failures)
    }

    /// The topic, key and value of each setting that decides which records are deleted.
    ///
    /// # Errors
    /// No broker responds.
    pub(super) async fn retention(&self, names: &[&str]) -> Result<BTreeSet<[String; 3]>, String> {
        let mut values = BTreeSet::new();
        for (name, entries) in catalog::retention_configs(self.client, names).await.map_err(unreachable)? {
            values.extend(
                entries.into_iter().flatten().filter_map(source_value).map(|one| [name.clone(), one.key, one.value]),
            );
        }
        self.count(names.len() + values.len());
        Ok(values)
    }

    /// The settings of the link's groups, and of selected groups that have no offsets yet.
    ///
    /// # Errors
    /// No broker responds.
    pub(super) async fn group_settings(
        &self,
        reach: &Reach<'_>,
        denials: &mut Denials,
    ) -> Result<SourceSettings, String> {
        let mut others: Vec<String> = group_settings::owned(reach.local).into_keys().collect();
        if !reach.local.link.groups.is_empty() && !denials.hides_configured_groups {
            for broker in self.metadata.brokers.keys() {
                match catalog::configured_groups(self.client, *broker).await {
                    Ok(ids) => others.extend(ids),
                    Err(ClientError::UnsupportedApi { .. }) => {}
                    Err(error) if matches!(denials.classify(&error), Unread::Denied(_)) => {
                        denials.hides_configured_groups = true
                    }
                    Err(_) => continue,
                }
                break;
            }
        }
        self.count(others.len());
        let unused =
            others.iter().map(String::as_str).filter(|id| reach.selection.has_group(id) && reach.offsets.is_unused(id));
        let ids = Vec::from_iter(unused.chain(reach.offsets.group_ids()).collect_tree::<BTreeSet<_>>());
        if ids.is_empty() {
            return Ok(SourceSettings::new());
        }
        let mut found = catalog::group_configs(self.client, &ids).await.map_err(unreachable)?;
        let settings = ids.into_iter().map(|id| {
            let values = match found.remove(id) {
                Some(Ok(entries)) => {
                    self.count(entries.len());
                    Ok(entries
                        .into_iter()
                        .filter(|entry| entry.config_source != BUILT_IN)
                        .filter_map(source_value)
                        .collect())
                }
                Some(Err(error)) => Err(denials.classify(&error)),
                None => Err(Unread::Failed("the response leaves the group out".to_owned())),
            };
            (id.to_owned(), values)
        });
        Ok(settings.collect())
    }

    /// The selected groups, and why the list may be incomplete. It asks for those in `held` even if they are not listed.
    pub(super) async fn groups(
        &self,
        selection: &Selection,
        mut held: BTreeMap<String, bool>,
        denials: &mut Denials,
    ) -> (Vec<SourceGroup>, Option<Unread>) {
        let brokers: Vec<NodeId> = self.metadata.brokers.keys().copied().collect();
        let (mut listed, failure) = groups::list_groups(self.client, &brokers).await;
        self.count(listed.len());
        listed.retain(|group| selection.has_group(&group.group_id));
        for group in &listed {
            held.remove(&group.group_id);
        }
        let mut all = Vec::new();
        let unlisted = held.into_iter().filter(|(id, _)| failure.is_none() && selection.has_group(id));
        for ((id, is_share), broker) in unlisted.take(UNLISTED_MAX).zip(brokers.iter().cycle()) {
            let found = match denials.groups.get(&id).cloned() {
                Some(cause) => Err(Unread::Denied(cause)),
                None => groups::unlisted_group(self.client, *broker, &id, is_share)
                    .await
                    .map_err(|error| denials.of_group(&id, &error)),
            };
            match found {
                Ok(group) => listed.push(group),
                Err(cause) => {
                    let has_failed = matches!(cause, Unread::Failed(_));
                    all.push(SourceGroup {
                        id,
                        is_share,
                        group_type: String::new(),
                        has_members: true,
                        has_subscribed: false,
                        offsets: Err(cause),
                        subscription: None,
                    });
                    // Each further attempt could take a whole timeout.
                    if has_failed {
                        break;
                    }
                }
            }
        }
        let asked: Vec<_> =
            listed.iter().filter(|group| !denials.groups.contains_key(&group.group_id)).cloned().collect();
        let mut found = groups::group_offsets(self.client, &asked).await;
        let text_count = |one: &groups::Subscription| one.names.len() + one.patterns.len();
        let entry_count =
            |one: &groups::GroupPositions| 1 + one.offsets.len() + one.subscription.as_ref().map_or(0, text_count) / 2;
        self.count(found.values().flatten().map(entry_count).sum());
        for group in listed {
            let mut subscription = None;
            let offsets = match (found.remove(&group.group_id), denials.groups.get(&group.group_id).cloned()) {
                (Some(Ok(positions)), _) => {
                    subscription = positions.subscription.map(|one| subscriptions::storable(one.names, one.patterns));
                    Ok(positions.offsets.into_iter().map(source_offset).collect())
                }
                (Some(Err(error)), _) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(Vec::new()),
                (Some(Err(error)), _) => Err(denials.of_group(&group.group_id, &error)),
                (None, Some(cause)) => Err(Unread::Denied(cause)),
                // Two brokers list a group while its coordinator changes.
                (None, None) => continue,
            };
            let has_members = !["Empty", "Dead"].iter().any(|state| state.eq_ignore_ascii_case(&group.state));
            all.push(SourceGroup {
                is_share: groups::is_share_group(&group),
                group_type: group.kind.to_ascii_lowercase(),
                has_subscribed: matches!(group.protocol_type.as_str(), "consumer" | "streams"),
                id: group.group_id,
                has_members,
                offsets,
                subscription,
            });
        }
        (all, failure.map(|error| denials.classify(&error)))
    }

    /// The ACLs and quotas that belong here, with a warning for each one and each user that does not carry over.
    pub(super) async fn items(&self, cluster: &ClusterContext, reach: &Reach<'_>, denials: &mut Denials) -> Wanted {
        let (local, mut wanted) = (reach.local, Wanted::default());
        let has_authorizer = authorizer::is_enabled(&cluster.config.properties);
        if local.link.copies_acls {
            let problem = match catalog::acls(self.client).await {
                Ok(resources) => {
                    self.count(resources.iter().map(|resource| 1 + resource.acls.len()).sum());
                    wanted.take_acls(reach, resources);
                    let is_useless = !has_authorizer && wanted.acls.as_ref().is_some_and(|acls| !acls.is_empty());
                    is_useless.then(|| "the copied ACLs have no effect without authorizer.enable=true".to_owned())
                }
                Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
                    has_authorizer.then(|| "the source has no authorizer, so its clients need new ACLs here".to_owned())
                }
                Err(error) => {
                    denials.explain(&mut wanted, ["acl", "ACLs", "Describe"], &error);
                    None
                }
            };
            wanted.warnings.extend(problem.map(|text| warning("acl", "", text)));
        }
        if local.link.copies_quotas {
            match catalog::quotas(self.client).await {
                Ok(entries) => {
                    wanted.take_quotas(&entries);
                    wanted.narrow_quotas(reach);
                    self.limits(reach, &mut wanted, denials).await;
                }
                Err(error) => denials.explain(&mut wanted, ["quota", "quotas", "DescribeConfigs"], &error),
            }
        }
        // The source may hide its users, or have no SCRAM. The ACLs then name most of them.
        let users = self.client.admin().users().await.inspect_err(|error| {
            denials.has_any |= error.code() == Some(ErrorCode::ClusterAuthorizationFailed);
        });
        let users: Vec<String> = users.into_iter().flatten().map(|user| user.name).collect();
        self.count(users.len() + wanted.quotas.as_ref().map_or(0, BTreeMap::len));
        wanted.check_users(local, &users);
        wanted.find_local_users(local);
        wanted
    }

    /// A source that cannot have limits removes none here.
    async fn limits(&self, reach: &Reach<'_>, wanted: &mut Wanted, denials: &mut Denials) {
        match thalweg_calls::limit_report(&self.client.admin(), None).await {
            Ok(LimitReport { has_level, limits, .. }) => {
                self.count(5 * limits.len());
                if has_level {
                    wanted.take_limits(reach, &Vec::from_iter(limits.into_iter().map(|usage| to_record(usage.limit))));
                }
            }
            Err(error) => denials.explain(wanted, ["quota", "limits", "DescribeConfigs"], &error),
        }
    }

    /// By group. The source is asked only if the link has a group.
    pub(super) async fn pauses(&self, offsets: &Offsets) -> Result<BTreeMap<String, Pause>, String> {
        if offsets.group_ids().next().is_none() {
            return Ok(BTreeMap::new());
        }
        let (pauses, group_count) = groups::pauses(self.client).await.map_err(|error| error.to_string())?;
        self.count(5 * group_count);
        Ok(pauses)
    }

    /// By name, the topics of the source's links from the cluster `id`. Empty if it has none, or does not show them.
    pub(super) async fn linked_topics(&self, id: &str, denials: &mut Denials) -> BTreeMap<String, LinkedTopic> {
        for broker in self.metadata.brokers.keys() {
            match thalweg_calls::link_reports(&self.client.admin(), *broker, "")
                .await
                .map_err(|error| denials.classify(&error))
            {
                Ok(reports) => {
                    self.count(reports.iter().map(|one| 5 * (one.topics.len() + one.partitions.len())).sum());
                    let topics = reports.into_iter().filter(|one| one.link.source_cluster_id == id);
                    let topics = topics.flat_map(|one| one.topics).filter(|topic| topic.partition_count > 0);
                    return topics.map(|topic| (topic.name.clone(), topic)).collect();
                }
                Err(Unread::Denied(_)) => break,
                Err(Unread::Failed(_)) => {}
            }
        }
        BTreeMap::new()
    }

    /// Those of the topics on which the source says that it denies Read.
    pub(super) async fn unreadable(&self, names: &[&str]) -> Vec<String> {
        catalog::unreadable_topics(self.client, names).await.unwrap_or_default()
    }

    pub(super) async fn log_offsets(&self, names: &[&str], bound: LogBound) -> Ends {
        let topics: Vec<&TopicInfo> = names.iter().filter_map(|name| self.metadata.topic(name)).collect();
        self.count(topics.iter().map(|topic| 1 + topic.partitions.len()).sum());
        catalog::log_offsets(self.client, &topics, bound).await
    }
}

impl Denials {
    fn of_group(&mut self, id: &str, error: &ClientError) -> Unread {
        let unread = self.classify(error);
        if let Unread::Denied(cause) = &unread {
            self.groups.insert(id.to_owned(), cause.clone());
        }
        unread
    }

    fn classify(&mut self, error: &ClientError) -> Unread {
        use ErrorCode::{
            ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed, UnsupportedVersion,
        };
        let is_denied = matches!(error, ClientError::UnsupportedApi { .. })
            || matches!(
                error.code(),
                Some(
                    ClusterAuthorizationFailed
                        | GroupAuthorizationFailed
                        | TopicAuthorizationFailed
                        | UnsupportedVersion
                )
            );
        self.has_any |= is_denied;
        if is_denied { Unread::Denied(error.to_string()) } else { Unread::Failed(error.to_string()) }
    }

    fn explain(&mut self, wanted: &mut Wanted, [kind, items, permission]: [&str; 3], error: &ClientError) {
        let (list, text) = match self.classify(error) {
            Unread::Denied(_) if error.code() != Some(ErrorCode::ClusterAuthorizationFailed) => {
                (&mut wanted.warnings, "are not copied, because the source is too old to list them".to_owned())
            }
            Unread::Denied(_) => (
                &mut wanted.differences,
                format!("are not copied; allow {permission} on the source's cluster resource"),
            ),
            Unread::Failed(cause) => (&mut wanted.doubts, format!("could not be read: {cause}")),
        };
        list.push(warning(kind, "", format!("{items} {text}")));
    }
}

fn source_value(entry: DescribeConfigsResourceResult) -> Option<SourceValue> {
    let is_own = [SET_ON_TOPIC, SET_ON_GROUP].contains(&entry.config_source);
    Some(SourceValue { key: entry.name, value: entry.value?, is_own })
}

fn source_offset(offset: groups::GroupOffset) -> SourceOffset {
    SourceOffset {
        topic: offset.topic,
        partition: offset.partition,
        offset: offset.offset,
        metadata: offset.metadata,
        lag: offset.lag,
        failures: Failures::decode(&offset.failures),
    }
}

fn unreachable(error: ClientError) -> String {
    format!("cannot read the source: {error}")
}

/// DescribeConfigs' number for the source of a value.
const SET_ON_TOPIC: i8 = 1;
const BUILT_IN: i8 = 5;
const SET_ON_GROUP: i8 = 8;
/// About what a partition, an offset, a setting or an ACL takes in a response.
const ENTRY_BYTES: usize = 45;
/// In one round.
const UNLISTED_MAX: usize = 100;
