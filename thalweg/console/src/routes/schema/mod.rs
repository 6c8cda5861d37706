//! The routes `schema/*`.

mod text;

use axum::http::StatusCode;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use thalweg_admin::Notes;
use thalweg_common::schema_input::{reference, saved_version};
use thalweg_common::text::shell_word;
use thalweg_schema::Format;
use thalweg_schema_registry::client::{self, Client, Definition, Reference, Resolver, Version};

use self::text::{differences, readable};
use super::flags;
use crate::call::{Call, Reply};
use crate::error::{ApiError, Result};

/// One page of subjects, each with its latest version or the one that has `id`.
pub(super) async fn subjects(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (topic, id) = (parameters.text("topic")?, parameters.parsed::<i32>("id")?);
    let contains = parameters.text("contains")?.unwrap_or_default().to_lowercase();
    let (skip, limit) = (parameters.parsed("skip")?.unwrap_or(0), parameters.parsed("limit")?.unwrap_or(LIMIT));
    parameters.finish()?;
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(ApiError::invalid(format!("limit must be 1 to {LIMIT_MAX}")));
    }
    let (client, may_read) = call.schemas.client_with_filter()?;
    let mut all: Vec<(String, Version)> = match (&topic, id) {
        (Some(_), Some(_)) => return Err(ApiError::invalid("give either topic or id")),
        (Some(topic), None) => subjects_of_topic(call, topic).await?,
        (None, Some(id)) => subjects_of_id(&client, id).await?,
        (None, None) => client.subjects(false).await?.into_iter().map(|name| (name, Version::Latest)).collect(),
    };
    all.retain(|(subject, _)| may_read(subject));
    let total = all.len();
    all.retain(|(subject, _)| contains.is_empty() || subject.to_lowercase().contains(&contains));
    all.sort_by(|a, b| a.0.cmp(&b.0));
    let page = all.iter().skip(skip).take(limit).map(|(subject, version)| summary(&client, subject, *version));
    let rows: Vec<client::Result<Value>> = stream::iter(page).buffered(REQUESTS_AT_ONCE).collect().await;
    let rows = rows.into_iter().collect::<client::Result<Vec<Value>>>()?;
    let data = json!({ "subjects": rows, "matching": all.len(), "total": total });
    let command = (topic.is_none() && id.is_none()).then(|| call.schema_command("schema/list", None).text());
    Ok(Reply { data, command, notes: Notes::new() })
}

async fn subjects_of_topic(call: &Call, topic: &str) -> Result<Vec<(String, Version)>> {
    let mut found = Vec::new();
    for subject in SUFFIXES.map(|suffix| format!("{topic}{suffix}")) {
        match call.schemas.client_for(&subject)?.versions(&subject, false).await {
            Ok(_) => found.push((subject, Version::Latest)),
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(found)
}

async fn subjects_of_id(client: &Client, id: i32) -> Result<Vec<(String, Version)>> {
    #[derive(Deserialize)]
    struct Use {
        subject: String,
        version: i32,
    }
    let path = ["schemas", "ids", &id.to_string(), "versions"];
    let uses: Vec<Use> = client.call(axum::http::Method::GET, &path, &[], None).await?;
    Ok(uses.into_iter().map(|one| (one.subject, Version::Number(one.version))).collect())
}

/// Only the name of a subject that was deleted after the listing, or that no URL can name.
async fn summary(client: &Client, subject: &str, version: Version) -> client::Result<Value> {
    let found = match client.version(subject, version, false).await {
        Ok(found) => Some(found),
        Err(error) if error.concerns_one_schema() => None,
        Err(error) => return Err(error),
    };
    Ok(json!({
        "subject": subject,
        "version": found.as_ref().map(|found| found.version),
        "id": found.as_ref().map(|found| found.id),
        "type": found.as_ref().map(|found| found.definition.format),
    }))
}

pub(super) async fn subject(call: &mut Call) -> Result<Reply> {
    let (subject, version) = (call.parameters.required("subject")?, call.parameters.parsed::<Version>("version")?);
    call.parameters.finish()?;
    let (client, mut notes) = (call.schemas.client_for(&subject)?, Notes::new());
    // A reference can name a soft-deleted version.
    let found = client.version(&subject, version.unwrap_or(Version::Latest), is_numbered(version)).await?;
    let versions = match client.versions(&subject, false).await {
        Err(error) if error.is_not_found() => Vec::new(),
        versions => versions?,
    };
    let level = client.compatibility(Some(&subject)).await;
    let level = level.inspect_err(|error| notes.push(format!("the compatibility level is not known: {error}"))).ok();
    let mut topic = SUFFIXES.iter().find_map(|suffix| subject.strip_suffix(suffix));
    if let Some(name) = topic
        && call.admin().topic(name).await.is_err()
    {
        topic = None;
    }
    let (_, may_read) = call.schemas.client_with_filter()?;
    let references = found.definition.references.iter().map(|reference| {
        let Reference { name, subject, version, .. } = reference;
        json!({ "name": name, "subject": subject, "version": version, "may_read": may_read(subject) })
    });
    let data = json!({
        "subject": subject,
        "topic": topic,
        "versions": versions,
        "compatibility": level,
        "version": found.version,
        "id": found.id,
        "type": found.definition.format,
        "references": references.collect::<Vec<_>>(),
        "text": readable(&found.definition)?,
    });
    let mut line = call.schema_command("schema/get", Some(&subject));
    line.option("--version", [found.version]);
    Ok(line.reply(data, notes))
}

pub(super) async fn diff(call: &mut Call) -> Result<Reply> {
    let subject = call.parameters.required("subject")?;
    let (from, to) = (call.parameters.parsed::<Version>("from")?, call.parameters.parsed::<Version>("to")?);
    call.parameters.finish()?;
    let from = from.ok_or_else(|| ApiError::invalid("the parameter from is missing"))?;
    let client = call.schemas.client_for(&subject)?;
    let old = client.version(&subject, from, is_numbered(Some(from))).await?;
    let new = client.version(&subject, to.unwrap_or(Version::Latest), is_numbered(to)).await?;
    let mut notes = Notes::new();
    let hunks = differences(&old.definition, &new.definition, &mut notes)?;
    Ok(Reply { data: json!({ "from": old.version, "to": new.version, "hunks": hunks }), command: None, notes })
}

/// A dry run checks the schema, and returns a version and an id only if the subject already has it.
pub(super) async fn register(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (subject, text) = (parameters.required("subject")?, parameters.required("schema")?);
    let (format, references) =
        (parameters.parsed::<Format>("type")?.unwrap_or_default(), parameters.list("reference")?);
    let is_dry_run = parameters.finish_with_dry_run()?;
    if saved_version(&text).is_some() {
        return Err(ApiError::invalid("this is a response of a registry; give only the text in its field \"schema\""));
    }
    let parsed = flags::values("--reference <NAME=SUBJECT:VERSION>", &references, reference)?;
    let (definition, client) = (Definition::new(format, text, parsed), call.schemas.client_to_register(&subject)?);
    let look_up = async || client.look_up(&subject, &definition, false).await.ok();
    let mut found = look_up().await;
    let mut id = found.as_ref().map(|found| found.id);
    let mut notes = Notes::new();
    if found.is_none() {
        check(&client, &subject, &definition).await?;
        if is_dry_run && client.versions(&subject, false).await.is_err_and(|error| error.is_not_found()) {
            notes
                .push(format!("Subject {} is new, so no version was compared with this schema.", shell_word(&subject)));
        }
    }
    if !is_dry_run {
        id = Some(client.register(&subject, &definition, false).await?);
        found = look_up().await;
    }
    let mut line = call.schema_command("schema/register", Some(&subject));
    line.option("--type", [format.name().to_lowercase()]);
    line.option("--reference", references);
    line.input(&definition.text);
    let data = json!({ "subject": subject, "version": found.map(|found| found.version), "id": id });
    Ok(Reply { data, command: Some(line.text() + " -"), notes })
}

async fn check(client: &Client, subject: &str, definition: &Definition) -> Result<()> {
    Resolver::new(client.clone()).parse(definition).await?;
    let reasons = match client.check(subject, None, definition).await {
        Err(error) if error.is_not_found() => Vec::new(),
        reasons => reasons?,
    };
    if reasons.is_empty() {
        return Ok(());
    }
    Err(ApiError::new(
        StatusCode::CONFLICT,
        format!("the schema is incompatible with {subject}: {}", reasons.join("; ")),
    ))
}

fn is_numbered(version: Option<Version>) -> bool {
    matches!(version, Some(Version::Number(_)))
}

/// Serializers name a topic's subjects so by default.
const SUFFIXES: [&str; 2] = ["-key", "-value"];
const LIMIT: usize = 50;
const LIMIT_MAX: usize = 200;
const REQUESTS_AT_ONCE: usize = 8;
