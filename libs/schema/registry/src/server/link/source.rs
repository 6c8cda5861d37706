//! Builds the source's catalog. It fetches and parses only the schemas that this node does not know under the same id.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::json;
use thalweg_schema::naming::Guid;

use super::Pass;
use super::index::{IDS_MAX, Question};
use super::outside::Reading;
use crate::client::Definition;
use crate::server::Server;
use crate::server::routes::is_subject;
use crate::server::state::following::Source;
use crate::server::state::{Content, Level, Settings, Versioned, entries};

/// `None` if the source does not know the question.
pub(super) async fn ask<T: DeserializeOwned>(pass: &Pass, question: Question) -> Result<Option<T>, String> {
    let answer = (pass.ask)(json!(question).to_string()).await?;
    let parsed = answer.map(|answer| serde_json::from_str(&answer)).transpose();
    parsed.map_err(|error| format!("the source's answer is malformed: {error}"))
}

pub(super) async fn build(
    server: &Server,
    pass: &Pass,
    reading: Reading,
    last: Option<Source>,
) -> Result<Source, String> {
    let mut source = outline(&reading);
    let Reading { index, mut definitions, .. } = reading;
    let mut unknown = Vec::new();
    for (&id, guid) in index.guids.range(1..) {
        let Some(guid) = Guid::parse(guid) else { continue };
        let parsed = last.as_ref().filter(|last| !last.unusable.contains_key(&id));
        let known = [
            server.replica.read(|local| local.schema(id).ok().cloned()),
            parsed.and_then(|last| last.catalog.schema(id).ok().cloned()),
        ];
        match known.into_iter().flatten().find(|content| content.guid == guid) {
            Some(content) => source.catalog.set_schema(id, content),
            None => unknown.push((id, guid)),
        }
    }

    let mut lacking: Vec<i32> = unknown.iter().map(|(id, _)| *id).filter(|id| !definitions.contains_key(id)).collect();
    while !lacking.is_empty() {
        let ids = lacking[..lacking.len().min(IDS_MAX)].to_vec();
        let fetched: Vec<Option<Definition>> = ask(pass, Question::Schemas { ids }).await?.unwrap_or_default();
        if fetched.is_empty() || fetched.len() > lacking.len() {
            return Err("the source did not send the schemas that it listed".to_owned());
        }
        let ids = lacking.drain(..fetched.len());
        definitions.extend(ids.zip(fetched).filter_map(|(id, definition)| Some((id, definition?))));
    }
    // First all texts, because a schema can reference one with a greater id.
    for (id, _) in &unknown {
        if let Some(Definition { format, text, references }) = definitions.get(id).cloned() {
            source.catalog.set_schema(*id, Arc::new(Content::new(format, text, references, [0; 32])));
        }
    }
    for (id, guid) in unknown {
        let Some(definition) = definitions.remove(&id) else { continue };
        let draft = match source.catalog.sources(&definition.references) {
            Ok(sources) => server.parser.draft(definition, sources, false).await,
            Err(error) => Err(error),
        };
        match draft {
            Ok(draft) => source.catalog.set_schema(id, Arc::new(draft.content.with_guid(guid))),
            Err(error) => drop(source.unusable.insert(id, error.message)),
        }
    }
    Ok(source)
}

/// The versions and settings.
fn outline(Reading { index, omissions, .. }: &Reading) -> Source {
    let mut source = Source { omissions: omissions.clone(), hidden_count: index.hidden_count, ..Source::default() };
    source.catalog.last_id = index.last_id;
    for (subject, versions) in &index.versions {
        for &(version, id, is_deleted) in versions {
            if is_subject(subject) && version > 0 {
                source.catalog.apply(&entries::version(subject, Versioned { version, id, is_deleted }));
            } else {
                source.omissions.push(format!("version {version} of '{subject:.100}', which is not valid here"));
            }
        }
    }
    for (subject, (level, normalize)) in &index.settings {
        if subject.is_empty() || is_subject(subject) {
            let settings =
                Settings { level: level.as_deref().and_then(Level::named), normalize: *normalize, mode: None };
            source.catalog.apply(&entries::settings(subject, settings));
        }
    }
    source
}
