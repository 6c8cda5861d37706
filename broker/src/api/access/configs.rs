//! Authorization and audit of configuration changes.

use thalweg_bucket::probe::is_valid_url;
use thalweg_model::acl::ResourceType::{Cluster, Topic};
use thalweg_proto::BUCKET_URL_KEY;
use thalweg_wire::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    alter_configs, incremental_alter_configs,
};

use super::Access;
use super::admin::config_resource;
use super::audit::{Audited, joined};
use super::guard::{Admission, Guarded, each};
use super::table::Action;
use crate::api::config_resource::{KIND_BROKER, KIND_GROUP};
use crate::config::group_keys;
use crate::machine::image::Image;

/// What either request asks of one resource.
struct Change<'a> {
    kind: i8,
    name: &'a str,
    /// Each key, with its new value if the request sets one.
    values: Vec<(&'a str, Option<&'a str>)>,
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

    /// A dry run connects to the bucket too. The URL has its own line, which a long list of keys cannot cut off.
    fn audit_lines(&self, is_dry_run: bool) -> Vec<String> {
        let (resource_type, _) = config_resource(self.kind, self.name);
        let keys = format!("{resource_type} {}: {}", self.name, joined(self.values.iter().map(|(key, _)| key), ", "));
        let urls = self.bucket_urls().flatten().filter(|url| is_valid_url(url));
        let verb = if is_dry_run { "dry run of" } else { "set" };
        urls.map(|url| format!("{verb} {BUCKET_URL_KEY} {url}")).chain((!is_dry_run).then_some(keys)).collect()
    }
}

fn replacement(resource: &alter_configs::AlterConfigsResource) -> Change<'_> {
    let values = resource.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref())).collect();
    Change { kind: resource.resource_type, name: &resource.resource_name, values, replaces_all: true }
}

fn increment(resource: &incremental_alter_configs::AlterConfigsResource) -> Change<'_> {
    let values = resource.configs.iter().map(|config| {
        let is_set = config.config_operation != OPERATION_DELETE;
        (config.name.as_str(), config.value.as_deref().filter(|_| is_set))
    });
    let values = values.collect();
    Change { kind: resource.resource_type, name: &resource.resource_name, values, replaces_all: false }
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
            fn changes(&self, _: &Image) -> Vec<String> {
                self.resources.iter().flat_map(|one| $change(one).audit_lines(self.validate_only)).collect()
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
