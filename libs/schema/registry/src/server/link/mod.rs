//! Follows the registry of a link's source, and answers the links of other clusters. `state::following` decides.

mod index;
mod outside;
mod source;

use futures_util::future::BoxFuture;
use serde_json::Value;
use thalweg_proto::v1::SchemaChange;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::timeout;
use tracing::info;

use self::index::{Index, Question};
use self::outside::{Outside, Reading};
use super::state::Catalog;
use super::state::following::{self, Refusals, Source};
pub use super::state::following::{Report, SubjectUse};
use super::writer::{self, Commit, WRITE_TIMEOUT};
use super::{Registry, STOPPING, Server};
use crate::client::{Client, Error};

/// Keeps nothing that a successor needs.
pub struct Follower {
    registry: Registry,
    outside: Option<Outside>,
    /// With the tag of its index.
    source: Option<(Source, u64)>,
}

pub type Answer = BoxFuture<'static, Result<Option<String>, String>>;
pub type UseOf = Box<dyn Fn(&str) -> SubjectUse + Send + Sync>;

pub struct Pass {
    /// Reaches [`answer`] at the source, and gives `None` if the source lacks it.
    pub ask: Box<dyn Fn(String) -> Answer + Send + Sync>,
    /// Called before each change.
    pub subjects: Box<dyn Fn() -> UseOf + Send + Sync>,
    pub is_dry_run: bool,
    pub must_be_fresh: bool,
}

/// The answer includes every change that was acknowledged before the call.
///
/// # Errors
/// The question is malformed, or the coordinators do not respond.
pub async fn answer(
    registry: &Registry,
    question: String,
    may_read: &(dyn Fn(&str) -> bool + Sync),
) -> Result<Value, String> {
    let question: Question = serde_json::from_str(&question).map_err(|_| "the question is unknown or malformed")?;
    Ok(scan(caught_up(registry).await?, 0, |catalog| question.answer(catalog, may_read)))
}

impl Follower {
    /// Without `outside`, it follows the registry that [`Pass::ask`] reaches.
    pub fn new(registry: Registry, outside: Option<Client>) -> Follower {
        Follower { registry, outside: outside.map(Outside::new), source: None }
    }

    /// `None` if the source offers no registry.
    ///
    /// # Errors
    /// A registry cannot be read or changed.
    pub async fn pass(&mut self, pass: Pass) -> Result<Option<Report>, String> {
        let reading = if let Some(outside) = &mut self.outside {
            // After a failure, the next pass must read everything.
            let last = self.source.take();
            let reading = outside.read(pass.must_be_fresh || last.is_none()).await.map_err(unreadable)?;
            self.source = last;
            reading
        } else {
            let tag = self.source.as_ref().map(|(_, tag)| *tag);
            match source::ask::<Option<Index>>(&pass, Question::Index { tag }).await? {
                Some(index) => index.map(|index| Reading { index, ..Reading::default() }),
                None if tag.is_none() => return Ok(None),
                None => return Ok(Some(Report { unread: Some(OLD_BROKER.to_owned()), ..Report::default() })),
            }
        };
        let last = if reading.is_some() { self.source.take().map(|(source, _)| source) } else { None };
        let server = caught_up(&self.registry).await?;
        if let Some(reading) = reading {
            let tag = reading.index.tag;
            self.source = Some((source::build(server, &pass, reading, last).await?, tag));
        }
        let (source, _) = self.source.as_ref().ok_or("the source did not list its schemas")?;
        copy(server, source, &pass).await.map(Some)
    }
}

async fn copy(server: &Server, source: &Source, pass: &Pass) -> Result<Report, String> {
    let (mut refusals, mut edits_max) = (Refusals::new(), EDITS_MAX);
    for _ in 0..CHANGES_MAX {
        let use_of = (pass.subjects)();
        let (step, expected, last_id) = scan(server, source.catalog.version_count(), |local| {
            let step = following::step(local, source, &*use_of, &refusals, edits_max, rand::random());
            (step, local.position, local.last_id)
        });
        if pass.is_dry_run {
            return Ok(step.report);
        }
        if step.edits.is_empty() && step.last_id == last_id {
            return Ok(step.into_final_report());
        }
        let entries = step.edits.iter().flat_map(|edit| edit.entries.clone()).collect();
        let nonce = rand::random::<u64>().max(1);
        let change = SchemaChange { expected: Some(expected), nonce, entries, last_id: Some(step.last_id) };
        let commit = timeout(WRITE_TIMEOUT, writer::commit(&server.replica, change)).await;
        match (commit.map_err(|_| "the coordinators did not confirm a change of the schemas")?, &step.edits[..]) {
            (Commit::Applied, edits) => {
                edits_max = (edits_max * 2).min(EDITS_MAX);
                for edit in edits {
                    let (subject, versions) = (&edit.key.0, edit.key.1);
                    info!(target: "audit", event = "schema_change", api = %"Link", change = edit.action, subject, versions);
                }
            }
            (Commit::Conflict { .. }, _) => {}
            (Commit::Refused(cause), [edit]) if refusals.len() < REFUSALS_MAX => {
                refusals.insert(edit.key.clone(), cause);
            }
            (Commit::Refused(cause), [] | [_]) => return Err(cause),
            // Halving finds the edit that was refused.
            (Commit::Refused(_), edits) => edits_max = edits.len() / 2,
        }
    }
    Err("the copy of the schemas has not caught up yet".to_owned())
}

/// For work on every version here and on `more_count` others, which must not hold up the broker's tasks.
fn scan<T>(server: &Server, more_count: usize, work: impl FnOnce(&Catalog) -> T) -> T {
    let is_long = server.replica.read(Catalog::version_count) + more_count > QUICK_VERSIONS_MAX;
    if is_long && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        return tokio::task::block_in_place(|| server.replica.read(work));
    }
    server.replica.read(work)
}

async fn caught_up(registry: &Registry) -> Result<&Server, String> {
    let server = registry.0.server().ok_or(STOPPING)?;
    server.replica.catch_up().await.map_err(|error| error.message)?;
    Ok(server)
}

fn unreadable(error: Error) -> String {
    format!(
        "cannot read the source's registry: {:.400}; give --from-schema-registry a URL that the brokers reach, and with it \
         any basic.auth.user.info and schema.registry.ssl.* settings in --command-config",
        error.to_string()
    )
}

const OLD_BROKER: &str = "the source no longer offers its schemas; upgrade all its brokers";
const QUICK_VERSIONS_MAX: usize = 500;
const EDITS_MAX: usize = 2_000;
const CHANGES_MAX: usize = 2_000;
const REFUSALS_MAX: usize = 50;
