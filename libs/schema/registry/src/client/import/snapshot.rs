//! Reads a whole registry, through the routes that every implementation has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::http::Method;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use serde_json::Value;
use thalweg_schema::naming::Guid;

use super::{Omission, REQUESTS_IN_FLIGHT, Scope, VersionKey, call, scope_name, scope_path};
use crate::client::{Client, Definition, Error, Result, SubjectVersion, deleted};

#[derive(Default)]
pub(crate) struct Snapshot {
    pub(crate) versions: BTreeMap<VersionKey, StoredVersion>,
    /// Invariant: holds the id of each version.
    pub(crate) schemas: BTreeMap<i32, Definition>,
    /// By id, if the registry serves them.
    pub(crate) guids: BTreeMap<i32, Guid>,
    /// The bodies of `/config` and `/mode`, for the scopes that have their own.
    pub(crate) configs: BTreeMap<Scope, Value>,
    pub(crate) modes: BTreeMap<Scope, Value>,
    pub(crate) omissions: Vec<Omission>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredVersion {
    pub(crate) id: i32,
    pub(crate) is_deleted: bool,
}

impl Snapshot {
    pub(crate) fn scopes(&self) -> BTreeSet<Scope> {
        self.versions.keys().map(|key| Some(key.subject.clone())).chain([None]).collect()
    }

    fn add(&mut self, key: VersionKey, is_deleted: bool, body: &Value) {
        let found = match SubjectVersion::deserialize(body) {
            Ok(found) => found,
            Err(error) => return self.omissions.push(Omission::schema(format!("{key}: {error}"))),
        };
        for (field, name) in [("ruleSet", "rule set"), ("metadata", "metadata")] {
            if is_set(&body[field]) {
                self.omissions.push(Omission::detail(format!("the {name} of {key}")));
            }
        }
        self.guids.extend(body["guid"].as_str().and_then(Guid::parse).map(|guid| (found.id, guid)));
        self.schemas.entry(found.id).or_insert(found.definition);
        self.versions.insert(key, StoredVersion { id: found.id, is_deleted });
    }
}

/// The versions and schemas, without the settings.
pub(crate) async fn read(client: &Client, progress: &AtomicUsize) -> Result<Snapshot> {
    let mut snapshot = Snapshot::default();
    let (in_contexts, subjects): (Vec<_>, Vec<_>) =
        subjects(client).await?.into_iter().partition(|subject| subject.starts_with(":."));
    let mut contexts: BTreeSet<String> =
        in_contexts.iter().filter_map(|subject| subject.split(':').nth(1)).map(str::to_owned).collect();
    // Some registries list only the default context's subjects, and others lack this route.
    contexts.extend(client.call::<Vec<String>>(Method::GET, &["contexts"], &[], None).await.unwrap_or_default());
    for context in contexts.iter().filter(|context| *context != ".") {
        snapshot.omissions.push(Omission::schema(format!("the context {context}: contexts are not supported")));
    }

    let mut keys = Vec::new();
    let lists = subjects.into_iter().map(|subject: String| async move {
        let list = versions(client, &subject).await;
        (subject, list)
    });
    let mut lists = stream::iter(lists).buffered(REQUESTS_IN_FLIGHT);
    while let Some((subject, list)) = lists.next().await {
        let key = |version| VersionKey { subject: subject.clone(), version };
        match list {
            Ok(list) => keys.extend(list.into_iter().map(|(version, is_deleted)| (key(version), is_deleted))),
            Err(error) if error.concerns_one_schema() => {
                snapshot.omissions.push(Omission::schema(format!("subject {subject}: {error}")));
            }
            Err(error) => return Err(error),
        }
    }

    let bodies = keys.into_iter().map(|(key, is_deleted): (VersionKey, bool)| async move {
        let version = key.version.to_string();
        let path = ["subjects", &key.subject, "versions", &version];
        let body = call::<Value>(client, Method::GET, &path, deleted(true), None).await;
        (key, is_deleted, body)
    });
    let mut bodies = stream::iter(bodies).buffered(REQUESTS_IN_FLIGHT);
    while let Some((key, is_deleted, body)) = bodies.next().await {
        progress.fetch_add(1, Ordering::Relaxed);
        match body {
            Ok(body) => snapshot.add(key, is_deleted, &body),
            // A 422 is a stored schema that the source itself no longer parses.
            Err(error) if error.concerns_one_schema() || matches!(error, Error::Refused { status: 422, .. }) => {
                snapshot.omissions.push(Omission::schema(format!("{key}: {error}")));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(snapshot)
}

/// A registry may cut its list at a limit of its own, or ignore the offset.
async fn subjects(client: &Client) -> Result<BTreeSet<String>> {
    let mut subjects = BTreeSet::new();
    loop {
        let count = subjects.len();
        let offset = count.to_string();
        let query = [("deleted", "true"), ("offset", &offset)];
        subjects.extend(call::<Vec<String>>(client, Method::GET, &["subjects"], &query, None).await?);
        if subjects.len() == count {
            return Ok(subjects);
        }
    }
}

/// Each version, and whether it is soft-deleted.
async fn versions(client: &Client, subject: &str) -> Result<BTreeMap<i32, bool>> {
    let list = |with_deleted: bool| async move {
        match call(client, Method::GET, &["subjects", subject, "versions"], deleted(with_deleted), None).await {
            Err(error) if error.is_not_found() => Ok(BTreeSet::<i32>::new()),
            result => result,
        }
    };
    // In this order, a version that is registered between the requests does not look deleted.
    let (all, live) = (list(true).await?, list(false).await?);
    Ok(all.union(&live).map(|version| (*version, !live.contains(version))).collect())
}

/// The answers of `route` for the scopes that have a setting of their own.
pub(crate) async fn settings(
    client: &Client,
    route: &str,
    scopes: &BTreeSet<Scope>,
    omissions: &mut Vec<Omission>,
) -> Result<BTreeMap<Scope, Value>> {
    let bodies = scopes.clone().into_iter().map(|scope: Scope| async move {
        let body = call::<Value>(client, Method::GET, &scope_path(route, &scope), &[], None).await;
        (scope, body)
    });
    let (mut bodies, mut found) = (stream::iter(bodies).buffered(REQUESTS_IN_FLIGHT), BTreeMap::new());
    while let Some((scope, body)) = bodies.next().await {
        match body {
            Ok(body) => drop(found.insert(scope, body)),
            // A name that the target refuses is reported when its versions are copied.
            Err(Error::Refused { status: 404 | 422, .. }) => {}
            Err(error @ Error::Refused { status: 403, .. }) => {
                omissions.push(Omission::detail(format!("the settings of {}: {error}", scope_name(&scope))));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Registries write an absent option in several ways.
pub(crate) fn is_set(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => fields.values().any(is_set),
        Value::String(text) => !text.is_empty(),
        Value::Bool(true) | Value::Number(_) => true,
    }
}
