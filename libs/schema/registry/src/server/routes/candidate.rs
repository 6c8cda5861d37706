//! The routes that take a schema: registration, lookup and the compatibility check.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use serde_json::json;
use thalweg_schema::Format;
use thalweg_schema::limits::REFERENCES_MAX;
use thalweg_schema::naming::Guid;

use super::body::{self, Fields};
use super::call::{self, Call, NAME_BYTES_MAX};
use super::reply::{self, SchemaBody};
use crate::Operation;
use crate::client::{Definition, Reference, Version};
use crate::server::error::{self, Error, Result};
use crate::server::parser::Draft;
use crate::server::state::{Catalog, Content, Decision, Digest, Key, Registration, Wanted, Write};

pub(super) async fn register(call: &Call<'_>, subject: &str, body: Body) -> Result<Response> {
    call.require(Operation::Register, subject)?;
    let ((definition, wanted), _memory) = body::read(call, body, take_schema).await?;
    let attempt = || try_register(call, subject, &definition, wanted);
    let (id, version) = call.server.replica.confirmed(attempt).await?;
    let mut answer = json!({"id": id});
    if call.header(call::ACCEPTS_UNKNOWN_FIELDS).is_some() {
        answer["version"] = version.into();
    }
    if call.takes_guids()
        && let Ok(guid) = call.server.replica.read(|catalog| catalog.schema(id).map(|content| content.guid))
    {
        answer["guid"] = guid.to_string().into();
    }
    Ok(reply::json(&answer))
}

/// Returns the id and version.
async fn try_register(call: &Call<'_>, subject: &str, definition: &Definition, wanted: Wanted) -> Result<(i32, i32)> {
    let server = call.server;
    'parse: loop {
        let mut candidate = Candidate::new(call, subject, definition, wanted.id.is_some())?;
        let digests = candidate.digests().await?;
        if let Some(found) = server.replica.read(|catalog| catalog.find_registered(subject, &digests, wanted)) {
            return Ok((found.id, found.version));
        }
        // A reference lets this subject's readers read the other version, and prevents its deletion.
        candidate.references.iter().try_for_each(|reference| call.require(Operation::Read, &reference.subject))?;
        let draft = candidate.draft().await?;
        let mut registration = Registration {
            subject: subject.to_owned(),
            content: wanted
                .guid
                .map_or_else(|| Arc::clone(&draft.content), |guid| Arc::new(draft.content.with_guid(guid))),
            plain_digest: draft.plain_digest,
            wanted,
            referenced: candidate.referenced,
            passed: BTreeSet::new(),
        };
        let _turn = server.registrations.take(subject).await;
        loop {
            let outcome = match server.replica.read(|catalog| registration.decide(catalog, catalog.last_id))? {
                Decision::ParseAgain => continue 'parse,
                Decision::Compare(comparisons) => {
                    match server.parser.compare(&server.replica, &draft, &comparisons).await {
                        Ok(reasons) if reasons.is_empty() => {
                            registration.passed.extend(comparisons);
                        }
                        Ok(reasons) => return Err(incompatible(call, subject, &reasons)),
                        // The version was deleted meanwhile.
                        Err(error) if error.code == error::NO_SCHEMA => tokio::task::yield_now().await,
                        Err(error) => return Err(error),
                    }
                    None
                }
                Decision::Ready(plan) if plan.entries.is_empty() => Some(plan.outcome),
                Decision::Ready(_) => server.writer.submit(Write::Register(registration.clone()), &call.caller).await?,
            };
            if let Some(registered) = outcome.and_then(|outcome| outcome.id.zip(outcome.versions.first().copied())) {
                return Ok(registered);
            }
        }
    }
}

fn incompatible(call: &Call<'_>, subject: &str, reasons: &[String]) -> Error {
    let level = call.server.replica.read(|catalog| catalog.level(subject)).name();
    let mut message = format!(
        "Schema being registered is incompatible with an earlier schema for subject '{subject}', whose compatibility \
         level is {level}."
    );
    for reason in reasons.iter().take(REASONS_MAX) {
        message += &format!(" {}.", reason.trim_end_matches('.'));
    }
    if reasons.len() > REASONS_MAX {
        message += &format!(" A compatibility check lists {} more.", reasons.len() - REASONS_MAX);
    }
    Error::new(error::INCOMPATIBLE, message).on_copy()
}

pub(super) async fn look_up(call: &Call<'_>, subject: &str, body: Body) -> Result<Response> {
    call.require(Operation::Read, subject)?;
    let ((definition, _), _memory) = body::read(call, body, take_schema).await?;
    let (replica, definition, with_deleted) = (&call.server.replica, &definition, call.flag("deleted")?);
    let attempt = || async move {
        replica.read(|catalog| catalog.require_subject(subject, with_deleted))?;
        let digests = Candidate::new(call, subject, definition, false)?.digests().await?;
        replica.read(|catalog| {
            let found = catalog.find(subject, &digests, Wanted::default(), with_deleted);
            let found = found.ok_or_else(|| Error::new(error::NO_SCHEMA, "Schema not found").on_copy())?;
            Ok((found, Arc::clone(catalog.schema(found.id)?)))
        })
    };
    let (found, content) = replica.confirmed(attempt).await?;
    let text = call.text(found.id, &content).await?;
    Ok(reply::json(&SchemaBody::new(&content, &text, Some((subject, found)), call.takes_guids())))
}

/// Without a version, checks what a registration would check.
pub(super) async fn check(call: &Call<'_>, subject: &str, version: Option<Version>, body: Body) -> Result<Response> {
    call.require(Operation::Read, subject)?;
    let ((definition, _), _memory) = body::read(call, body, take_schema).await?;
    let (server, definition, is_verbose) = (call.server, &definition, call.flag("verbose")?);
    server.replica.refresh().await?;
    let attempt = || async move {
        let draft = Candidate::new(call, subject, definition, false)?.draft().await?;
        let _turn = server.checks.take(subject).await;
        let digests = draft.digests();
        let comparisons = server.replica.read(|catalog| match version {
            None if catalog.find(subject, &digests, Wanted::default(), false).is_some() => Ok(Vec::new()),
            None => catalog.comparisons(subject, None),
            // Build tools check a subject's first schema like any other.
            Some(Version::Latest) if catalog.live_versions(subject).next().is_none() => Ok(Vec::new()),
            Some(version) => catalog.comparisons(subject, Some(catalog.select(subject, version, false)?)),
        })?;
        server.parser.compare(&server.replica, &draft, &comparisons).await
    };
    let reasons = server.replica.confirmed(attempt).await?;
    Ok(reply::json(&if is_verbose {
        json!({"is_compatible": reasons.is_empty(), "messages": reasons})
    } else {
        json!({"is_compatible": reasons.is_empty()})
    }))
}

fn take_schema(fields: &mut Fields<'_>) -> Result<(Definition, Wanted)> {
    let text =
        fields.take::<String>("schema")?.ok_or_else(|| Error::invalid_schema("the field 'schema' is missing"))?;
    let format = fields.take::<String>("schemaType")?.filter(|name| !name.is_empty());
    let format = format.map_or(Ok(Format::Avro), |name| name.parse()).map_err(Error::invalid_schema)?;
    let mut references = fields.take::<Vec<Reference>>("references")?.unwrap_or_default();
    if references.len() > REFERENCES_MAX {
        return Err(Error::invalid_schema(format!("it has more than {REFERENCES_MAX} references")));
    }
    for reference in &mut references {
        if reference.name.is_empty() || reference.name.len() > NAME_BYTES_MAX {
            return Err(Error::invalid_schema(format!(
                "the name of a reference must have 1 to {NAME_BYTES_MAX} bytes"
            )));
        }
        reference.subject = call::subject(&reference.subject)?.to_owned();
    }
    // Clients send 0 or -1 for none.
    let mut number = |name| Ok::<_, Error>(fields.take::<i32>(name)?.filter(|number| *number > 0));
    let (id, version) = (number("id")?, number("version")?);
    let guid = fields.take::<String>("guid")?.filter(|_| id.is_some()).and_then(|text| Guid::parse(&text));
    let wanted = Wanted { id, version, guid };
    // Tools send back a version as they read it from a registry.
    fields.skip(&["subject", "ts"]);
    Ok((Definition::new(format, text, references), wanted))
}

/// The schema of a request, with its references resolved on the copy. It is parsed only if needed.
struct Candidate<'a> {
    call: &'a Call<'a>,
    subject: &'a str,
    definition: &'a Definition,
    /// With a number in the place of the latest version.
    references: Vec<Reference>,
    referenced: Vec<Key>,
    normalize: bool,
    draft: Option<Arc<Draft>>,
}

impl<'a> Candidate<'a> {
    /// An import keeps its text, whatever the subject's setting says.
    fn new(call: &'a Call<'a>, subject: &'a str, definition: &'a Definition, is_import: bool) -> Result<Candidate<'a>> {
        call.server.replica.read(|catalog| {
            let resolved = definition.references.iter().map(|reference| resolve(call, catalog, definition, reference));
            let (references, referenced) = resolved.collect::<Result<_>>()?;
            let normalize = call.flag("normalize")? || (!is_import && catalog.normalize(subject) == Some(true));
            Ok(Candidate { call, subject, definition, references, referenced, normalize, draft: None })
        })
    }

    /// See [`Draft::digests`]. A version with any of them has this schema.
    async fn digests(&mut self) -> Result<[Digest; 4]> {
        let (server, Definition { format, text, .. }) = (self.call.server, self.definition);
        let stored = server.replica.read(|catalog| {
            let newest = catalog.live_versions(self.subject).take(TEXTS_COMPARED_MAX);
            let same = newest.filter_map(|found| catalog.schema(found.id).ok()).find(|content| {
                content.format == *format && *content.text == **text && *content.references == *self.references
            });
            same.map(|content| content.digest)
        });
        if let Some(digest) = stored {
            return Ok([digest; 4]);
        }
        let mut inputs = vec![u8::from(self.normalize)];
        inputs.extend(self.referenced.iter().flat_map(|(_, digest)| digest));
        inputs.extend_from_slice(text.as_bytes());
        let key = Content::digest_of(*format, &self.references, &inputs);
        if let Some(digests) = server.digests.get(&key) {
            return Ok(digests);
        }
        let draft = self.draft().await?;
        let digests = draft.digests();
        server.digests.insert(key, digests, 1);
        Ok(digests)
    }

    async fn draft(&mut self) -> Result<Arc<Draft>> {
        if let Some(draft) = &self.draft {
            return Ok(Arc::clone(draft));
        }
        let server = self.call.server;
        let sources = server.replica.read(|catalog| catalog.sources(&self.references))?;
        let definition = Definition::new(self.definition.format, &self.definition.text, self.references.clone());
        let draft = server.parser.draft(definition, sources, self.normalize).await?;
        Ok(Arc::clone(self.draft.insert(draft)))
    }
}

fn resolve(call: &Call<'_>, catalog: &Catalog, user: &Definition, reference: &Reference) -> Result<(Reference, Key)> {
    let mut reference = reference.clone();
    if reference.version == LATEST {
        call.require(Operation::Read, &reference.subject)?;
        reference.version = catalog.live_versions(&reference.subject).next().map_or(LATEST, |found| found.version);
    }
    catalog.require_readable_version(&*call.caller, &reference.subject, reference.version)?;
    let id = catalog.referenced(&reference)?.id;
    let content = catalog.schema(id)?;
    if content.format != user.format {
        let cause = format!("it is {}, and its reference '{}' is {}", user.format, reference.name, content.format);
        return Err(Error::invalid_schema(cause).on_copy());
    }
    Ok((reference, (id, content.digest)))
}

const LATEST: i32 = -1;
/// A request that repeats the stored text of one of this many newest versions needs no parsing.
const TEXTS_COMPARED_MAX: usize = 32;
/// In the error of a registration.
const REASONS_MAX: usize = 10;
