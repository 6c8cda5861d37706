//! The routes under `/subjects` that take no schema.

use std::ops::Bound;
use std::sync::Arc;

use axum::response::Response;

use super::call::{Call, Deleted};
use super::reply::{self, SchemaBody};
use crate::Operation;
use crate::client::Version;
use crate::server::error::{Error, Result};
use crate::server::state::{Catalog, Deletion, Versioned, Write};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    All,
    /// Only the schema's text.
    Text,
}

pub(super) async fn list(call: &Call<'_>) -> Result<Response> {
    let deleted = call.deleted()?;
    let subjects = collect(call, |_, subject, versions, subjects| {
        if deleted.admits(versions.iter().rev().all(|found| found.is_deleted)) {
            subjects.push(Arc::clone(subject));
        }
    });
    Ok(reply::array(subjects.await?, |bytes, subject| reply::append(bytes, &&**subject)))
}

/// The requested page of the items that `add` makes of the readable subjects. Other work can run between two steps.
pub(super) async fn collect<T>(
    call: &Call<'_>,
    add: impl Fn(&Catalog, &Arc<str>, &[Versioned], &mut Vec<T>),
) -> Result<Vec<T>> {
    let (prefix, page) = (call.subject_parameter("subjectPrefix")?, call.page()?);
    call.server.replica.refresh().await?;
    let (mut items, mut last) = (Vec::new(), None::<Arc<str>>);
    loop {
        last = call.server.replica.read(|catalog| {
            let start = last.as_deref().map_or(Bound::Included(prefix.as_str()), Bound::Excluded);
            let subjects = catalog.subjects(start).take_while(|(subject, _)| subject.starts_with(&prefix));
            for (index, (subject, versions)) in subjects.enumerate() {
                if call.may_read(subject) {
                    add(catalog, subject, versions, &mut items);
                }
                if index == STEP_SUBJECTS {
                    return Some(Arc::clone(subject));
                }
            }
            None
        });
        if last.is_none() || items.len() >= page.offset.saturating_add(page.limit) {
            return Ok(page.of(items));
        }
        tokio::task::yield_now().await;
    }
}

pub(super) async fn versions(call: &Call<'_>, subject: &str) -> Result<Response> {
    call.require(Operation::Read, subject)?;
    let (deleted, page) = (call.deleted()?, call.page()?);
    let versions = call.server.replica.find_recent(|catalog| {
        catalog.require_subject(subject, deleted != Deleted::Without)?;
        let versions = catalog.versions(subject).iter().filter(|found| deleted.admits(found.is_deleted));
        Ok(page.of(versions.map(|found| found.version)))
    });
    Ok(reply::json(&versions.await?))
}

pub(super) async fn version(call: &Call<'_>, subject: &str, version: Version, part: Part) -> Result<Response> {
    let with_deleted = call.flag("deleted")?;
    let select = |catalog: &Catalog| {
        if let Version::Number(number) = version {
            catalog.require_readable_version(&*call.caller, subject, number)?;
        }
        let found = catalog.select(subject, version, with_deleted)?;
        Ok::<_, Error>((found, Arc::clone(catalog.schema(found.id)?)))
    };
    let (found, content) = if version == Version::Latest {
        call.require(Operation::Read, subject)?;
        call.server.replica.find_recent(select).await?
    } else {
        call.server.replica.find(select).await?
    };
    let text = call.text(found.id, &content).await?;
    Ok(match part {
        Part::All => reply::json(&SchemaBody::new(&content, &text, Some((subject, found)), call.takes_guids())),
        Part::Text => reply::raw(text.into_owned()),
    })
}

pub(super) async fn referenced_by(call: &Call<'_>, subject: &str, version: Version) -> Result<Response> {
    call.require(Operation::Read, subject)?;
    let (deleted, page) = (call.deleted()?, call.page()?);
    let ids = call.server.replica.find_recent(|catalog| {
        let is_listed =
            |id: &i32| catalog.uses(*id).any(|(name, found)| deleted.admits(found.is_deleted) && call.may_read(name));
        Ok(page.of(catalog.referrers(subject, catalog.select(subject, version, true)?.version).filter(is_listed)))
    });
    Ok(reply::json(&ids.await?))
}

pub(super) async fn delete(call: &Call<'_>, subject: &str, version: Option<Version>) -> Result<Response> {
    call.require(Operation::Delete, subject)?;
    let is_permanent = call.flag("permanent")?;
    let outcome = call.write(|| Write::Delete(Deletion { subject: subject.to_owned(), version, is_permanent })).await?;
    Ok(if version.is_some() { reply::json(&outcome.versions.first()) } else { reply::json(&outcome.versions) })
}

const STEP_SUBJECTS: usize = 500;
