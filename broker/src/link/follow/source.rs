//! Reads the source's metadata in the form that the supervisor's machines take.

use std::collections::BTreeMap;

use thalweg_client::link::catalog::{self, LogBound};
use thalweg_client::link::groups;
use thalweg_client::{Client, ClientError, Metadata, TopicInfo};
use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1;
use thalweg_wire::link::LinkWarning;

use crate::cluster::context::ClusterContext;
use crate::config::authorizer;
use crate::link::source::check_cluster_id;
use crate::machine::link::follow::items::Wanted;
use crate::machine::link::follow::offsets::{SourceGroup, SourceOffset, Unread};
use crate::machine::link::follow::topics::Topics;
use crate::machine::link::follow::{Catalog, Ends, Local, Selection, SourceTopic, SourceValue, warning};

/// The source as of one Metadata response.
pub(super) struct Source<'a> {
    client: &'a Client,
    metadata: Metadata,
    pub catalog: Catalog,
}

/// What the source has refused. It logs each refusal, so the supervisor asks again only after a pause.
#[derive(Default)]
pub(super) struct Denials {
    pub has_any: bool,
    groups: BTreeMap<String, String>,
}

impl<'a> Source<'a> {
    /// # Errors
    /// No broker responds, or another cluster does.
    pub async fn read(client: &'a Client, link: &v1::LinkRecord) -> Result<Source<'a>, String> {
        let metadata = client.fetch_all_metadata().await.map_err(unreachable)?;
        check_cluster_id(link, metadata.cluster_id.as_deref())?;
        let topic = |topic: &TopicInfo| SourceTopic {
            id: topic.id,
            is_internal: topic.is_internal,
            partition_count: topic.error.is_none().then(|| topic.partition_count()),
        };
        let catalog = metadata.topics.iter().map(|(name, info)| (name.clone(), topic(info))).collect();
        Ok(Source { client, metadata, catalog })
    }

    /// Passes the configurations of these topics to `topics`. Returns a warning for each that failed for another cause than a denial.
    ///
    /// # Errors
    /// No broker responds.
    pub async fn configs(
        &self,
        cluster: &ClusterContext,
        names: &[&str],
        topics: &mut Topics,
        denials: &mut Denials,
    ) -> Result<Vec<LinkWarning>, String> {
        let mut failures = Vec::new();
        if names.is_empty() {
            return Ok(failures);
        }
        let configs = catalog::topic_configs(self.client, names).await.map_err(unreachable)?;
        // No topic has the empty name.
        let defaults =
            cluster.next_image().topic_overrides("", cluster.node_id(), &cluster.config.properties.topic_defaults());
        for (name, entries) in configs {
            let Some(source) = self.catalog.get(&name) else { continue };
            match entries.map_err(|error| denials.classify(&error)) {
                Ok(entries) => {
                    let values = entries.into_iter().filter_map(|entry| {
                        let is_set_on_topic = entry.config_source == SET_ON_TOPIC;
                        Some(SourceValue { key: entry.name, value: entry.value?, is_set_on_topic })
                    });
                    topics.config_read(name, source, Ok(values.collect()), &defaults);
                }
                Err(Unread::Denied(cause)) => topics.config_read(name, source, Err(cause), &defaults),
                Err(Unread::Failed(cause)) => {
                    failures.push(warning("config", &name, format!("the configuration could not be read: {cause}")));
                }
            }
        }
        Ok(failures)
    }

    /// The selected groups, and why the list may be incomplete.
    pub async fn groups(&self, selection: &Selection, denials: &mut Denials) -> (Vec<SourceGroup>, Option<Unread>) {
        let brokers: Vec<NodeId> = self.metadata.brokers.keys().copied().collect();
        let (mut listed, failure) = groups::list_groups(self.client, &brokers).await;
        listed.retain(|group| selection.has_group(&group.group_id));
        let asked: Vec<_> =
            listed.iter().filter(|group| !denials.groups.contains_key(&group.group_id)).cloned().collect();
        let mut found = groups::group_offsets(self.client, &asked).await;
        let mut all = Vec::new();
        for group in listed {
            let offsets = match (found.remove(&group.group_id), denials.groups.get(&group.group_id).cloned()) {
                (Some(Ok(offsets)), _) => Ok(offsets.into_iter().map(source_offset).collect()),
                (Some(Err(error)), _) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(Vec::new()),
                (Some(Err(error)), _) => Err(denials.classify(&error)),
                (None, Some(cause)) => Err(Unread::Denied(cause)),
                // Two brokers list a group while its coordinator changes.
                (None, None) => continue,
            };
            if let Err(Unread::Denied(cause)) = &offsets {
                denials.groups.insert(group.group_id.clone(), cause.clone());
            }
            let has_members = !["Empty", "Dead"].iter().any(|state| state.eq_ignore_ascii_case(&group.state));
            all.push(SourceGroup {
                is_share: groups::is_share_group(&group),
                id: group.group_id,
                has_members,
                offsets,
            });
        }
        (all, failure.map(|error| denials.classify(&error)))
    }

    /// The ACLs and quotas that belong here, with a warning for each one and each user that does not carry over.
    pub async fn items(
        &self,
        cluster: &ClusterContext,
        local: &Local,
        selection: &Selection,
        denials: &mut Denials,
    ) -> Wanted {
        let mut wanted = Wanted::default();
        let has_authorizer = authorizer::is_enabled(&cluster.config.properties);
        if local.link.copies_acls {
            let problem = match catalog::acls(self.client).await {
                Ok(resources) => {
                    wanted.take_acls(local, selection, resources);
                    let is_useless = !has_authorizer && wanted.acls.as_ref().is_some_and(|acls| !acls.is_empty());
                    is_useless.then(|| "the copied ACLs have no effect without authorizer.enable=true".to_owned())
                }
                Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
                    has_authorizer.then(|| "the source has no authorizer, so its clients need new ACLs here".to_owned())
                }
                Err(error) => Some(denials.explain("ACLs", "Describe", &error)),
            };
            wanted.warnings.extend(problem.map(|text| warning("acl", "", text)));
        }
        if local.link.copies_quotas {
            match catalog::quotas(self.client).await {
                Ok(entries) => wanted.take_quotas(&entries),
                Err(error) => {
                    wanted.warnings.push(warning("quota", "", denials.explain("quotas", "DescribeConfigs", &error)))
                }
            }
        }
        // The source may hide its users, or have no SCRAM. The ACLs then name most of them.
        let users = self.client.admin().users().await.inspect_err(|error| {
            denials.has_any |= error.code() == Some(ErrorCode::ClusterAuthorizationFailed);
        });
        let users: Vec<String> = users.into_iter().flatten().map(|user| user.name).collect();
        wanted.check_users(local, &users);
        wanted
    }

    /// Those of the topics on which the source says that it denies Read.
    pub async fn unreadable(&self, names: &[&str]) -> Vec<String> {
        catalog::unreadable_topics(self.client, names).await.unwrap_or_default()
    }

    pub async fn log_offsets(&self, names: &[&str], bound: LogBound) -> Ends {
        let topics: Vec<&TopicInfo> = names.iter().filter_map(|name| self.metadata.topic(name)).collect();
        catalog::log_offsets(self.client, &topics, bound).await
    }
}

impl Denials {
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

    fn explain(&mut self, items: &str, permission: &str, error: &ClientError) -> String {
        match self.classify(error) {
            Unread::Denied(_) if error.code() != Some(ErrorCode::ClusterAuthorizationFailed) => {
                format!("{items} are not copied, because the source is too old to list them")
            }
            Unread::Denied(_) => format!("{items} are not copied; allow {permission} on the source's cluster resource"),
            Unread::Failed(cause) => format!("{items} could not be read: {cause}"),
        }
    }
}

fn source_offset(offset: groups::GroupOffset) -> SourceOffset {
    SourceOffset { topic: offset.topic, partition: offset.partition, offset: offset.offset, metadata: offset.metadata }
}

fn unreachable(error: ClientError) -> String {
    format!("cannot read the source: {error}")
}

/// DescribeConfigs' number for the source of a value.
const SET_ON_TOPIC: i8 = 1;
