//! Makes the schema registry follow a link. The node supplies the registry, so the broker never parses a schema.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use thalweg_client::Client;
use thalweg_inspect::link::{LinkLogin, LinkWarning, PlannedTopic, RegistryLogin};
use thalweg_proto::v1::LinkRecord;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::Links;
use crate::machine::link::follow::findings::SCHEMA_KIND;
use crate::machine::link::follow::{Local, Pace, Selection, summarize, warning};
use crate::machine::link::subjects::{SubjectUse, Subjects};

/// The node's schema registry. An error is a message for the operator.
pub trait LinkedRegistry: Send + Sync {
    /// Answers the link of another cluster. `may_read` judges a subject.
    fn answer<'a>(
        &'a self,
        question: String,
        may_read: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> BoxFuture<'a, Result<serde_json::Value, String>>;

    /// Follows the registry at `outside`, or else that of the source cluster. It may read the system's CAs.
    fn follower(&self, outside: Option<RegistryLogin>) -> Result<Box<dyn SchemaFollower>, String>;
}

pub trait SchemaFollower: Send {
    /// Compares the registries and copies the differences. `None` if the source offers no registry.
    fn pass(&mut self, pass: SchemaPass) -> BoxFuture<'_, Result<Option<SchemaReport>, String>>;
}

type Answer = BoxFuture<'static, Result<Option<String>, String>>;
type UseOf = Box<dyn Fn(&str) -> SubjectUse + Send + Sync>;

pub struct SchemaPass {
    /// Reaches [`LinkedRegistry::answer`] at the source.
    pub ask: Box<dyn Fn(String) -> Answer + Send + Sync>,
    /// Called before each change, because a topic can be promoted during a long read.
    pub subjects: Box<dyn Fn() -> UseOf + Send + Sync>,
    pub is_dry_run: bool,
    /// The pass must not rely on an earlier read of the source.
    pub must_be_fresh: bool,
}

#[derive(Default)]
pub struct SchemaReport {
    /// The source's versions that are here.
    pub present_count: usize,
    /// Those that a dry run would copy.
    pub pending_count: usize,
    /// Each is a subject and a text.
    pub missing: Vec<(String, String)>,
    pub notes: Vec<(String, String)>,
    /// Why the source does not show all its schemas.
    pub unread: Option<String>,
}

/// What a pass found, for the link's status.
#[derive(Clone, Default)]
pub(crate) struct Findings {
    pub summary: String,
    pub missing: Vec<LinkWarning>,
    pub warnings: Vec<LinkWarning>,
}

type Kept = Option<Box<dyn SchemaFollower>>;

/// Runs one link's passes in a task, so that a slow registry does not delay offsets.
#[derive(Default)]
pub(crate) struct Schemas {
    running: JoinSet<(Kept, Findings, Duration)>,
    /// The mutex only lets the supervisor be shared between threads.
    follower: tokio::sync::Mutex<Kept>,
    pace: Pace,
    due_at: Option<Instant>,
    /// `None` until the first pass has ended.
    pub findings: Option<Findings>,
}

impl Schemas {
    /// Starts a pass if one is due. With `must_be_fresh`, the findings are those of a pass that began within this call.
    pub(crate) async fn follow(
        &mut self,
        links: &Arc<Links>,
        link: &Arc<LinkRecord>,
        client: &Client,
        must_be_fresh: bool,
    ) {
        if must_be_fresh {
            self.finish().await;
        }
        if self.running.is_empty() && (must_be_fresh || self.due_at.is_none_or(|at| at <= Instant::now())) {
            let run = Run { links: Arc::clone(links), link: Arc::clone(link), client: client.clone(), planned: None };
            let mut kept = self.follower.get_mut().take();
            self.running.spawn(async move {
                let began = Instant::now();
                let login = run.links.login(&run.link).await.ok().flatten();
                let findings = run.pass(&mut kept, login.as_ref(), must_be_fresh).await;
                (kept, findings.unwrap_or_else(|cause| failed(&cause)), began.elapsed())
            });
        }
        if must_be_fresh {
            self.finish().await;
        } else {
            let _ = timeout(PATIENCE, self.finish()).await;
        }
    }

    async fn finish(&mut self) {
        let Some(ended) = self.running.join_next().await else { return };
        let (kept, findings, spent) = ended.unwrap_or_else(|error| (None, failed(&error.to_string()), Duration::ZERO));
        *self.follower.get_mut() = kept;
        self.due_at = Some(Instant::now() + self.pace.pause_after(spent) / 2);
        self.findings = Some(findings);
    }
}

/// What a link with these settings would copy.
///
/// # Errors
/// The source's registry cannot be read.
pub(super) async fn plan(
    links: &Arc<Links>,
    link: &LinkRecord,
    client: &Client,
    login: Option<&LinkLogin>,
    topics: &[PlannedTopic],
) -> Result<Findings, String> {
    let planned = Some(topics.iter().map(|topic| topic.name.clone()).collect());
    let run = Run { links: Arc::clone(links), link: Arc::new(link.clone()), client: client.clone(), planned };
    let planned = timeout(PLAN_TIMEOUT, run.pass(&mut None, login, true)).await;
    planned.unwrap_or_else(|_| {
        let seconds = PLAN_TIMEOUT.as_secs();
        Ok(summarized(format!("not compared within {seconds} s; `thalweg link status` will name what is missing")))
    })
}

/// # Errors
/// The settings contradict each other.
pub(super) fn check_settings(link: &LinkRecord) -> Result<(), String> {
    if link.skips_schemas && !link.schema_registry_url.is_empty() {
        return Err("--from-schema-registry needs --schemas=true".to_owned());
    }
    Ok(())
}

struct Run {
    links: Arc<Links>,
    link: Arc<LinkRecord>,
    client: Client,
    /// In a dry run, the topics that the link would take.
    planned: Option<BTreeSet<String>>,
}

impl Run {
    async fn pass(&self, kept: &mut Kept, login: Option<&LinkLogin>, must_be_fresh: bool) -> Result<Findings, String> {
        let Some(registry) = self.links.registry().filter(|_| !self.link.skips_schemas) else {
            return Ok(self.not_copied("not copied"));
        };
        let follower = match kept.take() {
            Some(follower) => follower,
            None => {
                let outside = outside_registry(&self.link, login);
                let made = tokio::task::spawn_blocking(move || registry.follower(outside)).await;
                made.map_err(|error| error.to_string())??
            }
        };
        let (links, link, client) = (Arc::clone(&self.links), Arc::clone(&self.link), self.client.clone());
        let (selection, planned) = (Arc::new(Selection::of(&link)?), self.planned.clone());
        let ask = move |question: String| -> Answer {
            let client = client.clone();
            Box::pin(async move {
                thalweg_calls::link::schemas::ask(&client, question).await.map_err(|error| error.to_string())
            })
        };
        let subjects = move || -> UseOf {
            let local = Local::of(Arc::clone(&links.manager.next_image()), Arc::clone(&link));
            let subjects = Subjects::new(local, Arc::clone(&selection), planned.clone());
            Box::new(move |subject: &str| subjects.use_of(subject))
        };
        let is_dry_run = self.planned.is_some();
        let pass = SchemaPass { ask: Box::new(ask), subjects: Box::new(subjects), is_dry_run, must_be_fresh };
        let Some(report) = kept.insert(follower).pass(pass).await? else {
            return Ok(self.not_copied("not copied; if the source has a registry, give --from-schema-registry URL"));
        };
        let listed = |all: Vec<(String, String)>| {
            summarize(all.into_iter().map(|(subject, text)| warning(SCHEMA_KIND, &subject, text)).collect(), LISTED_MAX)
        };
        let summary = match (report.present_count, report.pending_count) {
            (0, 0) if report.unread.is_some() => "not following".to_owned(),
            (present, 0) => format!("{present} version(s) of the source are here"),
            (present, pending) => format!("{pending} version(s) to copy, {present} here already"),
        };
        let mut missing = listed(report.missing);
        missing.extend(report.unread.map(|text| warning(LinkWarning::UNREAD, "", text)));
        Ok(Findings { summary, missing, warnings: listed(report.notes) })
    }

    /// A copy that validates schemas misses them: after its promotion it would refuse the records that the source takes.
    fn not_copied(&self, summary: &str) -> Findings {
        let local = Local::of(Arc::clone(&self.links.manager.next_image()), Arc::clone(&self.link));
        let kind = if self.link.skips_schemas { SCHEMA_KIND } else { LinkWarning::UNREAD };
        let mut missing = Vec::new();
        for name in local.topics.keys().filter(|name| local.copies(name)) {
            let validation = local.image.schema_validation(name);
            if validation.is_on() {
                let side = if validation.values { "value" } else { "key" };
                missing.push(warning(kind, &format!("{name}-{side}"), NEEDS_SCHEMAS));
            }
        }
        Findings { missing: summarize(missing, LISTED_MAX), ..summarized(summary.to_owned()) }
    }
}

/// A registry gets only the login that was given for its URL, and never that for the source's brokers.
fn outside_registry(link: &LinkRecord, login: Option<&LinkLogin>) -> Option<RegistryLogin> {
    let url = Some(&link.schema_registry_url).filter(|url| !url.is_empty())?;
    let given = login.and_then(|login| login.registry.as_deref()).filter(|given| given.url == *url);
    Some(given.cloned().unwrap_or_else(|| RegistryLogin { url: url.clone(), ..RegistryLogin::default() }))
}

fn summarized(summary: String) -> Findings {
    Findings { summary, ..Findings::default() }
}

fn failed(cause: &str) -> Findings {
    Findings {
        missing: vec![warning(SCHEMA_KIND, "", format!("{cause:.800}"))],
        ..summarized("not following".to_owned())
    }
}

const NEEDS_SCHEMAS: &str = "its topic validates schemas against this cluster's registry, but the link copies none; copy them \
                             (--schemas, --from-schema-registry), or unset the validation here with `thalweg topic alter`";
const PATIENCE: Duration = Duration::from_millis(100);
const PLAN_TIMEOUT: Duration = Duration::from_secs(25);
const LISTED_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_gets_only_the_login_for_its_url() {
        let given = RegistryLogin { url: "https://a".into(), password: "of a".into(), ..RegistryLogin::default() };
        let login =
            LinkLogin { password: "of brokers".into(), registry: Some(Box::new(given)), ..LinkLogin::default() };
        let sent = ["https://a", "https://b", ""].map(|url| {
            let link = LinkRecord { schema_registry_url: url.to_owned(), ..LinkRecord::default() };
            outside_registry(&link, Some(&login)).map(|outside| outside.password)
        });
        assert_eq!(sent, [Some("of a".to_owned()), Some(String::new()), None]);
    }
}
