//! The routes under `/schemas`.

use std::sync::Arc;

use axum::response::Response;
use serde_json::json;
use thalweg_schema::naming::Guid;

use super::call::Call;
use super::reply::{self, SchemaBody};
use super::subjects::{Part, collect};
use crate::server::error::{self, Error, Result, excerpt};
use crate::server::state::Versioned;

pub(super) async fn list(call: &Call<'_>) -> Result<Response> {
    if call.parameter("ruleType").is_some() {
        return Err(Error::new(error::UNSUPPORTED, "This schema registry does not support rules. Leave out ruleType."));
    }
    let (deleted, count) = (call.deleted()?, if call.flag("latestOnly")? { 1 } else { usize::MAX });
    let items = collect(call, |catalog, subject, versions, items| {
        let start = items.len();
        for found in versions.iter().rev().filter(|found| deleted.admits(found.is_deleted)).take(count) {
            items.extend(catalog.schema(found.id).map(|content| (Arc::clone(subject), *found, Arc::clone(content))));
        }
        items[start..].reverse();
    });
    let with_guid = call.takes_guids();
    Ok(reply::array(items.await?, move |bytes, (subject, found, content)| {
        reply::append(bytes, &SchemaBody::new(content, &content.text, Some((subject, *found)), with_guid));
    }))
}

pub(super) async fn by_id(call: &Call<'_>, id: &str, part: Part) -> Result<Response> {
    let (id, hint) = (parse_id(id)?, call.subject_parameter("subject")?);
    let found = call.server.replica.find(|catalog| {
        catalog.require_readable_id(&*call.caller, id, &hint)?;
        Ok((Arc::clone(catalog.schema(id)?), catalog.greatest_id()))
    });
    let (content, last_id) = found.await?;
    let text = call.text(id, &content).await?;
    if part == Part::Text {
        return Ok(reply::raw(text.into_owned()));
    }
    let mut body = SchemaBody::new(&content, &text, None, call.takes_guids());
    body.max_id = call.flag("fetchMaxId")?.then_some(last_id);
    Ok(reply::json(&body))
}

pub(super) async fn by_guid(call: &Call<'_>, guid: &str) -> Result<Response> {
    by_id(call, &readable_ids(call, guid).await?[0].to_string(), Part::All).await
}

pub(super) async fn ids_of_guid(call: &Call<'_>, guid: &str) -> Result<Response> {
    let ids = readable_ids(call, guid).await?;
    Ok(reply::array(ids, |bytes, id| reply::append(bytes, &json!({"context": ".", "id": id}))))
}

/// At least one.
async fn readable_ids(call: &Call<'_>, text: &str) -> Result<Vec<i32>> {
    let guid = Guid::parse(text).ok_or_else(|| Error { depends_on_copy: false, ..Error::no_schema(excerpt(text)) })?;
    let found = call.server.replica.find(|catalog| {
        let (mut ids, mut refusal) = (catalog.ids_with_guid(guid), Error::no_schema(guid));
        ids.retain(|id| catalog.require_readable_id(&*call.caller, *id, "").map_err(|error| refusal = error).is_ok());
        if ids.is_empty() { Err(refusal) } else { Ok(ids) }
    });
    found.await
}

pub(super) async fn subjects(call: &Call<'_>, id: &str) -> Result<Response> {
    let mut subjects: Vec<Arc<str>> = uses(call, id).await?.into_iter().map(|(subject, _)| subject).collect();
    subjects.dedup();
    Ok(reply::array(call.page()?.of(subjects), |bytes, subject| reply::append(bytes, &&**subject)))
}

pub(super) async fn versions(call: &Call<'_>, id: &str) -> Result<Response> {
    Ok(reply::array(call.page()?.of(uses(call, id).await?), |bytes, (subject, found)| {
        reply::append(bytes, &json!({"subject": &**subject, "version": found.version}));
    }))
}

async fn uses(call: &Call<'_>, id: &str) -> Result<Vec<(Arc<str>, Versioned)>> {
    let (id, hint, deleted) = (parse_id(id)?, call.subject_parameter("subject")?, call.deleted()?);
    let uses = call.server.replica.find_recent(|catalog| {
        catalog.require_readable_id(&*call.caller, id, &hint)?;
        let uses = catalog.uses(id).filter(|(_, found)| deleted.admits(found.is_deleted));
        Ok(uses.map(|(subject, found)| (Arc::clone(subject), found)).collect::<Vec<_>>())
    });
    let mut uses = uses.await?;
    uses.retain(|(subject, _)| call.may_read(subject));
    Ok(uses)
}

fn parse_id(text: &str) -> Result<i32> {
    text.parse().map_err(|_| Error { depends_on_copy: false, ..Error::no_schema(excerpt(text)) })
}
