//! Makes the changes of a plan in the target registry.

use std::sync::atomic::Ordering;

use axum::http::Method;
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};

use super::{Import, Omission, Plan, REQUESTS_IN_FLIGHT, Scope, VersionKey, about, call, scope_name, scope_path};
use crate::client::{Error, Result};

/// What an import has changed. Another run completes one that failed or was stopped.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Outcome {
    pub copied_count: usize,
    pub deleted_count: usize,
    pub config_count: usize,
    /// What the target refused, in addition to the plan's omissions.
    pub omissions: Vec<Omission>,
    pub is_stopped: bool,
    pub error: Option<Error>,
    /// The target may still be in IMPORT mode.
    pub restore_error: Option<Error>,
}

impl Import {
    /// The target is in IMPORT mode meanwhile, so it gives none of the source's ids to a client. Unless
    /// `keeps_import_mode`, the mode is READWRITE afterwards, also after an error or `stop`.
    pub async fn apply(&self, plan: &Plan, keeps_import_mode: bool, stop: impl Future<Output = ()>) -> Outcome {
        self.progress.store(0, Ordering::Relaxed);
        let mut outcome = Outcome::default();
        if let Some(conflict) = plan.conflicts.first() {
            return Outcome { error: Some(Error::Invalid(conflict.clone())), ..outcome };
        }
        let mut scopes = plan.import_scopes.clone();
        scopes.extend(keeps_import_mode.then_some(None));
        let mut entered = Vec::new();
        // This is never cancelled, because a late request could undo the restoration.
        for scope in &scopes {
            outcome.error = self.set_mode(scope, "IMPORT").await.err();
            if !matches!(outcome.error, Some(Error::Refused { status: ..500, .. })) {
                entered.push(scope);
            }
            if outcome.error.is_some() {
                break;
            }
        }
        if outcome.error.is_none() && !keeps_import_mode && scopes.contains(&None) {
            match self.reserve_ids(plan).await {
                Err(error @ Error::Refused { status: ..500, .. }) => {
                    outcome.omissions.push(Omission::detail(format!("the reservation of the source's ids: {error}")));
                }
                result => outcome.error = result.err(),
            }
        }
        if outcome.error.is_none() {
            let copied = tokio::select! {
                biased;
                () = stop => None,
                copied = self.copy(plan, &mut outcome) => Some(copied),
            };
            (outcome.is_stopped, outcome.error) = (copied.is_none(), copied.and_then(Result::err));
        }
        for scope in entered.into_iter().rev().filter(|_| !keeps_import_mode) {
            if let Err(error) = self.set_mode(scope, "READWRITE").await {
                return Outcome { restore_error: Some(error), ..outcome };
            }
        }
        outcome
    }

    /// Makes the target assign only ids well above the source's. Otherwise a client could take the id of a schema that is
    /// not copied yet, was left out or was deleted, and records with that id would decode wrongly.
    async fn reserve_ids(&self, plan: &Plan) -> Result<()> {
        let Some(last) = plan.source.schemas.keys().next_back() else { return Ok(()) };
        // Rounded, so that repeated imports use up one id.
        let Some(id) = (last / ID_MARGIN + 2).checked_mul(ID_MARGIN) else { return Ok(()) };
        let body =
            json!({ "schema": r#"{"type":"fixed","name":"ReservedByImport","size":1}"#, "id": id, "version": id });
        let path = ["subjects", PLACEHOLDER_SUBJECT, "versions"];
        match call::<Value>(&self.target, Method::POST, &path, &[], Some(&body)).await {
            // The target has given this id to another schema, so it assigns higher ones already.
            Err(Error::Refused { code: NOT_PERMITTED, .. }) => {}
            result => drop(result?),
        }
        for query in [&[][..], &[("permanent", "true")]] {
            match call::<Value>(&self.target, Method::DELETE, &path[..2], query, None).await {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    async fn copy(&self, plan: &Plan, outcome: &mut Outcome) -> Result<()> {
        for round in &plan.rounds {
            // The versions of one subject go in order.
            let subjects = round.chunk_by(|a, b| a.subject == b.subject);
            let subjects = subjects.map(|keys| Box::pin(stream::iter(keys).then(|key| self.register(plan, key))));
            let mut results = stream::iter(subjects).flatten_unordered(REQUESTS_IN_FLIGHT);
            while let Some(result) = results.next().await {
                self.progress.fetch_add(1, Ordering::Relaxed);
                match result? {
                    None => outcome.copied_count += 1,
                    Some(omission) => outcome.omissions.push(omission),
                }
            }
        }
        for round in &plan.deletions {
            let subjects = round.chunk_by(|a, b| a.subject == b.subject);
            let subjects = subjects.map(|keys| Box::pin(stream::iter(keys).then(|key| self.soft_delete(key))));
            let mut results = stream::iter(subjects).flatten_unordered(REQUESTS_IN_FLIGHT);
            while let Some((key, result)) = results.next().await {
                match result {
                    Ok(_) => outcome.deleted_count += 1,
                    Err(error) if error.is_not_found() => {}
                    Err(error @ Error::Refused { status: 422, .. }) => {
                        outcome.omissions.push(Omission::detail(format!("the soft deletion of {key}: {error}")));
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        let changes = Vec::from_iter(plan.configs.iter().map(|(scope, body)| self.configure(scope, body)));
        let mut results = stream::iter(changes).buffered(REQUESTS_IN_FLIGHT);
        while let Some((scope, result)) = results.next().await {
            match result {
                Ok(_) => outcome.config_count += 1,
                Err(error @ Error::Refused { status: 422, .. }) => {
                    outcome.omissions.push(Omission::detail(format!("the settings of {}: {error}", scope_name(scope))));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn soft_delete<'a>(&self, key: &'a VersionKey) -> (&'a VersionKey, Result<Value>) {
        let path = ["subjects", &key.subject, "versions", &key.version.to_string()];
        let result = call(&self.target, Method::DELETE, &path, &[], None).await;
        (key, result)
    }

    async fn configure<'a>(&self, scope: &'a Scope, body: &Value) -> (&'a Scope, Result<Value>) {
        let result = call(&self.target, Method::PUT, &scope_path("config", scope), &[], Some(body)).await;
        (scope, result)
    }

    /// `Some` if the target refuses only this version.
    async fn register(&self, plan: &Plan, key: &VersionKey) -> Result<Option<Omission>> {
        let id = plan.source.versions[key].id;
        let mut body = json!(plan.source.schemas[&id]);
        (body["id"], body["version"]) = (id.into(), key.version.into());
        if let Some(guid) = plan.source.guids.get(&id) {
            body["guid"] = guid.to_string().into();
        }
        let path = ["subjects", &key.subject, "versions"];
        let cause = match call::<Value>(&self.target, Method::POST, &path, &[], Some(&body)).await {
            Ok(answer)
                if answer["id"] == id
                    && (body["guid"].is_null() || answer["guid"].is_null() || answer["guid"] == body["guid"]) =>
            {
                return Ok(None);
            }
            Ok(answer) if answer["id"] == id => return Ok(Some(Omission::detail(format!("the GUID of {key}")))),
            Ok(answer) => format!("the registry answered with the id {}", answer["id"]),
            Err(Error::Refused { status: 413 | 422, message, .. }) => message,
            Err(error) => return Err(about(error, &key.to_string())),
        };
        Ok(Some(Omission::schema(format!("{key} (id {id}): {cause}"))))
    }

    async fn set_mode(&self, scope: &Scope, mode: &str) -> Result<()> {
        let (path, body) = (scope_path("mode", scope), json!({ "mode": mode }));
        call::<Value>(&self.target, Method::PUT, &path, &[("force", "true")], Some(&body)).await.map(drop)
    }
}

const ID_MARGIN: i32 = 10_000;
const PLACEHOLDER_SUBJECT: &str = "_thalweg-import";
const NOT_PERMITTED: u32 = 42205;
