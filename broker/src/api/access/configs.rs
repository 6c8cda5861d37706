//! Authorization and audit of configuration changes.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use thalweg_bucket::probe::is_valid_url;
use thalweg_model::acl::ResourceType::{Cluster, Topic};
use thalweg_model::audit::{self, Changes, HIDDEN};
use thalweg_model::{NodeId, topic_config};
use thalweg_proto::BUCKET_URL_KEY;
use thalweg_wire::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    alter_configs, incremental_alter_configs,
};

use super::Access;
use super::admin::config_resource;
use super::audit::Audited;
use super::guard::{Admission, Guarded, each};
use super::table::Action;
use crate::api::config_resource::{KIND_BROKER, KIND_GROUP, KIND_LOGGER, KIND_TOPIC};
use crate::api::services::Services;
use crate::config::{connections, group_keys, groups, log_levels};
use crate::machine::image::{ConfigScope, Image};

/// What either request asks of one resource.
struct Change<'a> {
    kind: i8,
    name: &'a str,
    /// Each key, with its new value if the request sets one.
    values: Vec<(&'a str, Option<&'a str>)>,
    /// The keys whose value is appended to a list or subtracted from it, with that verb.
    list_edits: BTreeMap<&'a str, &'static str>,
    replaces_all: bool,
}

impl Change<'_> {
    /// The error's code and message.
    fn denial(&self, access: &Access<'_>) -> Option<(i16, Option<String>)> {
        let (resource_type, name) = config_resource(self.kind, self.name);
        if let Some(code) = access.denial(resource_type, name) {
            return Some((code.code(), access.message(resource_type)));
        }
        self.bucket_denial(access).or_else(|| self.dead_letters_denial(access))
    }

    fn dead_letters_denial(&self, access: &Access<'_>) -> Option<(i16, Option<String>)> {
        let key = group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name;
        // A request that replaces all values must repeat the topic to keep it.
        let kept = access.image.group_configs.get(self.name).and_then(|own| own.get(key)).filter(|_| self.replaces_all);
        let values = self.values.iter().filter(|(name, _)| self.kind == KIND_GROUP && *name == key);
        // The handler trims the value too.
        let topics = values.filter_map(|(_, value)| value.map(str::trim));
        topics.filter(|topic| !topic.is_empty() && kept.is_none_or(|kept| kept != topic)).find_map(|topic| {
            let access = access.to(Action::AlterDeadLetters);
            let code = access.denial(Topic, topic)?;
            let message =
                access.message(Topic).map(|message| format!("{message} to send dead letters to it: {topic:.249}"));
            Some((code.code(), message))
        })
    }

    fn bucket_denial(&self, access: &Access<'_>) -> Option<(i16, Option<String>)> {
        let access = self.changes_bucket(&access.image).then(|| access.to(Action::AlterBucket))?;
        let message = access.message(Cluster).map(|message| format!("{message} to change {BUCKET_URL_KEY}"));
        Some((access.cluster_denial()?.code(), message))
    }

    /// A request that replaces all values must repeat the URL to keep it.
    fn changes_bucket(&self, image: &Image) -> bool {
        let replaces_url = self.replaces_all && self.kind == KIND_BROKER && self.name.is_empty();
        self.bucket_urls().ne(image.bucket_url().filter(|_| replaces_url).map(Some))
    }

    fn bucket_urls(&self) -> impl Iterator<Item = Option<&str>> {
        let urls = self.values.iter().filter(|(key, _)| self.kind == KIND_BROKER && *key == BUCKET_URL_KEY);
        urls.map(|(_, url)| *url)
    }

    /// A dry run connects to the bucket too.
    fn dry_run_lines(&self) -> Vec<audit::Change> {
        let urls = self.bucket_urls().flatten().filter(|url| is_valid_url(url));
        urls.map(|url| format!("dry run of {BUCKET_URL_KEY} {url}").into()).collect()
    }

    /// One line for each key that the request names, or that it removes by leaving it out.
    fn audit_lines(&self, services: &Services, image: &Image) -> Vec<audit::Change> {
        let own = self.own_values(image);
        let named = BTreeSet::from_iter(self.values.iter().map(|(key, _)| *key));
        let left_out = own.keys().map(String::as_str).filter(|key| self.replaces_all && !named.contains(key));
        let line = |(key, value): (&str, Option<&str>)| {
            let text = |value: Option<&str>| match value {
                Some(value) => shown(self.kind, key, value).to_owned(),
                None => match self.inherited(services, image, key) {
                    Some(value) => format!("default ({})", shown(self.kind, key, &value)),
                    None => "default".to_owned(),
                },
            };
            let after = self.list_edits.get(key).map_or_else(|| text(value), |verb| format!("{verb} {}", text(value)));
            subject(self.kind, self.name, key).before(text(own.get(key).map(String::as_str))).after(after)
        };
        let keys = self.values.iter().copied().chain(left_out.map(|key| (key, None)));
        keys.take(KEYS_MAX).map(line).collect()
    }

    fn own_values<'i>(&self, image: &'i Image) -> Cow<'i, BTreeMap<String, String>> {
        let own = match (self.kind, self.name.parse()) {
            (KIND_TOPIC, _) => Some(image.overrides(&ConfigScope::Topic(self.name.to_owned()))),
            (KIND_BROKER, Ok(id)) => Some(image.overrides(&ConfigScope::Broker(NodeId(id)))),
            (KIND_BROKER, Err(_)) => Some(image.overrides(&ConfigScope::BrokerDefault)),
            (KIND_GROUP, _) => image.group_configs.get(self.name).map(|own| &**own),
            (KIND_LOGGER, _) => {
                let levels = log_levels::installed().into_iter().flat_map(|log| log.levels());
                return Cow::Owned(levels.map(|(logger, level)| (logger, level.to_owned())).collect());
            }
            _ => None,
        };
        own.map(Cow::Borrowed).unwrap_or_default()
    }

    /// The value that holds on this broker while the resource sets none.
    fn inherited(&self, services: &Services, image: &Image, key: &str) -> Option<String> {
        let properties = &services.config.properties;
        match self.kind {
            KIND_TOPIC => {
                let default = topic_config::key(key)?.default;
                // No topic has the empty name.
                let mut defaults = image.topic_overrides("", services.node_id(), &properties.topic_defaults());
                Some(defaults.remove(key).unwrap_or_else(|| default.to_owned()))
            }
            KIND_BROKER => {
                let of_all = image.overrides(&ConfigScope::BrokerDefault).get(key).filter(|_| !self.name.is_empty());
                of_all.cloned().or_else(|| Some(properties.text(key)?.0.to_owned())).filter(|value| !value.is_empty())
            }
            _ => None,
        }
    }
}

/// The line about one key of a topic, and `value` as that line may show it.
pub(super) fn of_topic<'a>(topic: &str, key: &str, value: &'a str) -> (audit::Change, &'a str) {
    (subject(KIND_TOPIC, topic, key), shown(KIND_TOPIC, key, value))
}

fn subject(kind: i8, name: &str, key: &str) -> audit::Change {
    let resource = match kind {
        KIND_BROKER if name.is_empty() => "all brokers".to_owned(),
        KIND_BROKER => format!("broker {name:.255}"),
        KIND_LOGGER => format!("loggers of broker {name:.255}"),
        KIND_TOPIC => format!("topic {name:.255}"),
        KIND_GROUP => format!("group {name:.255}"),
        _ => format!("resource {name:.255} of type {kind}"),
    };
    format!("{resource}: {key:.255}").into()
}

fn shown<'a>(kind: i8, key: &str, value: &'a str) -> &'a str {
    let is_known = match kind {
        KIND_BROKER if key == BUCKET_URL_KEY => return if is_valid_url(value) { value } else { HIDDEN },
        KIND_BROKER => connections::dynamic_property(key).is_some(),
        KIND_TOPIC => topic_config::key(key).is_some() || topic_config::is_unlisted(key),
        KIND_GROUP => groups::definition(key).is_some(),
        _ => kind == KIND_LOGGER,
    };
    audit::setting(key, is_known, value)
}

fn replacement(resource: &alter_configs::AlterConfigsResource) -> Change<'_> {
    let values = resource.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref())).collect();
    Change {
        kind: resource.resource_type,
        name: &resource.resource_name,
        values,
        list_edits: BTreeMap::new(),
        replaces_all: true,
    }
}

fn increment(resource: &incremental_alter_configs::AlterConfigsResource) -> Change<'_> {
    let values = resource.configs.iter().map(|config| {
        let is_set = config.config_operation != OPERATION_DELETE;
        (config.name.as_str(), config.value.as_deref().filter(|_| is_set))
    });
    let list_edits = resource.configs.iter().filter_map(|config| match config.config_operation {
        OPERATION_APPEND => Some((config.name.as_str(), "append")),
        OPERATION_SUBTRACT => Some((config.name.as_str(), "subtract")),
        _ => None,
    });
    let (values, list_edits) = (values.collect(), list_edits.collect());
    Change { kind: resource.resource_type, name: &resource.resource_name, values, list_edits, replaces_all: false }
}

macro_rules! guard_changes {
    ($request:ident => $response:ident, $module:ident, $change:ident) => {
        impl Guarded for $request {
            fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
                let refuse = |resource: &$module::AlterConfigsResource| {
                    let (error_code, error_message) = $change(resource).denial(access)?;
                    Some($module::AlterConfigsResourceResponse {
                        error_code,
                        error_message,
                        resource_type: resource.resource_type,
                        resource_name: resource.resource_name.clone(),
                    })
                };
                each(&mut self.resources, refuse, |responses| $response { responses, ..Default::default() })
            }

            fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
                response.responses.extend(denied.responses);
            }
        }

        impl Audited for $request {
            fn changes(&self, services: &Services) -> Changes {
                let image = services.next_image();
                let lines = self.resources.iter().map($change).flat_map(|change| match self.validate_only {
                    true => change.dry_run_lines(),
                    false => change.audit_lines(services, &image),
                });
                lines.collect()
            }

            fn error_codes(response: &Self::Response) -> Vec<i16> {
                response.responses.iter().map(|result| result.error_code).collect()
            }
        }
    };
}

guard_changes!(AlterConfigsRequest => AlterConfigsResponse, alter_configs, replacement);
guard_changes!(IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse, incremental_alter_configs, increment);

const OPERATION_DELETE: i8 = 1;
const OPERATION_APPEND: i8 = 2;
const OPERATION_SUBTRACT: i8 = 3;
/// Of one resource. It exceeds the limit on lines, so that the log says that some were skipped.
const KEYS_MAX: usize = 2 * thalweg_model::limits::CHANGES_MAX;
