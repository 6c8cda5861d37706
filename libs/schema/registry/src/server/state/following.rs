//! Decides the next change that makes this registry follow the source of a link, and names what cannot follow.
//!
//! No change removes a schema or gives an id another meaning, so whatever decoded here keeps decoding.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use thalweg_proto::v1::SchemaEntry;

use super::registration::{IMPORTED_ID_MAX, versions_max};
use super::{Catalog, Content, Settings, Versioned, entries};

/// Which applications use a subject. The empty subject stands for the registry's own settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectUse {
    /// Only those of the source. Its live versions here become exactly the source's.
    Copied,
    /// Perhaps also local ones. If it has a schema in common with the source's subject, the source wins a difference.
    Shared,
    /// Also some that have moved here. It only gains versions.
    Contested,
    /// None that will move here. It only gains versions, and nothing of it counts as missing.
    Unneeded,
    /// Only local ones. It does not change.
    Local,
}

#[derive(Debug, Default)]
pub struct Report {
    /// The source's versions that are here.
    pub present_count: usize,
    /// Those that can still be copied.
    pub pending_count: usize,
    /// Each is a subject and a text.
    pub missing: Vec<(String, String)>,
    pub notes: Vec<(String, String)>,
    /// Why the source does not show all its schemas.
    pub unread: Option<String>,
}

#[derive(Default)]
pub(in crate::server) struct Source {
    pub catalog: Catalog,
    /// Why a schema does not parse.
    pub unusable: BTreeMap<i32, String>,
    /// What the catalog lacks. With any, an absence proves nothing.
    pub omissions: Vec<String>,
    pub hidden_count: usize,
}

/// A subject with a version, or with `None` for its settings.
type EditKey = (String, Option<i32>);

/// The reasons of the coordinators.
pub(in crate::server) type Refusals = BTreeMap<EditKey, String>;

pub(in crate::server) struct Edit {
    pub key: EditKey,
    /// For the audit log.
    pub action: &'static str,
    pub entries: Vec<SchemaEntry>,
}

#[derive(Default)]
pub(in crate::server) struct Step {
    /// As many as one change holds.
    pub edits: Vec<Edit>,
    pub last_id: i32,
    pub report: Report,
    /// The versions that wait for a reference.
    waiting: Report,
}

impl Step {
    /// For a step without edits, after which no reference can arrive.
    pub(crate) fn into_final_report(mut self) -> Report {
        self.report.missing.append(&mut self.waiting.missing);
        self.report.notes.append(&mut self.waiting.notes);
        Report { pending_count: 0, ..self.report }
    }
}

impl Report {
    fn lacks(&mut self, subject: &str, used: SubjectUse, text: String) {
        let list = if used == SubjectUse::Unneeded { &mut self.notes } else { &mut self.missing };
        list.push((subject.to_owned(), text));
    }
}

pub(in crate::server) fn step(
    local: &Catalog,
    source: &Source,
    use_of: &dyn Fn(&str) -> SubjectUse,
    refusals: &Refusals,
    edits_max: usize,
    random: u32,
) -> Step {
    let step = Step { last_id: local.last_id, ..Step::default() };
    let (theirs, of_registry) = (&source.catalog, use_of(""));
    if of_registry == SubjectUse::Local {
        return step;
    }
    let mut planner = Planner {
        local,
        source,
        refusals,
        edits_max,
        bytes: 0,
        added_ids: BTreeSet::new(),
        global: local.own_settings(""),
        step,
    };
    let mut lacking: Vec<String> = source.omissions.iter().map(|what| format!("not copied: {what:.500}")).collect();
    if source.hidden_count > 0 {
        planner.step.report.unread = Some(format!(
            "the link's login may not read {} subject(s) that any topic could use; at the source, allow it Describe on \
             topics with those subjects' names",
            source.hidden_count
        ));
    }
    match last_id_apart(local, theirs, random) {
        Some(last_id) => planner.step.last_id = last_id,
        None => lacking.push(
            "the source's ids leave no range for new schemas here; register none before the promotion".to_owned(),
        ),
    }
    planner.step.report.missing.extend(lacking.into_iter().map(|text| (String::new(), text)));

    let subjects = theirs.subjects(Bound::Unbounded).map(|(subject, _)| &**subject);
    let subjects: BTreeSet<&str> = subjects.chain(theirs.configured_subjects()).collect();
    let is_followed = |subject: &str| subjects.contains(subject) && use_of(subject) != SubjectUse::Local;
    let is_mirror = !subjects.is_empty() && local.subjects(Bound::Unbounded).all(|(subject, _)| is_followed(subject));
    if of_registry == SubjectUse::Shared && is_mirror {
        planner.global = planner.follow_settings("", of_registry, theirs.own_settings(""));
    }
    for subject in subjects.iter().filter(|subject| !subject.is_empty()) {
        planner.follow_subject(subject, use_of(subject));
    }
    planner.step
}

/// A last id for this registry that is [`ID_DISTANCE`] from where the source assigns ids, with as many free ones after it.
///
/// The random part separates two clusters that follow each other, or the same source.
fn last_id_apart(local: &Catalog, source: &Catalog, random: u32) -> Option<i32> {
    let ids = source.subjects(Bound::Unbounded).flat_map(|(_, versions)| versions).map(|found| found.id);
    let taken: BTreeSet<i32> = ids.filter(|id| *id > local.last_id).chain([source.last_id]).collect();
    let mut last_id = local.last_id;
    for id in taken {
        if id.abs_diff(last_id) < ID_DISTANCE {
            let jump = 2 * ID_DISTANCE + random % (10 * ID_DISTANCE);
            last_id = id.checked_add_unsigned(jump).filter(|id| *id <= IMPORTED_ID_MAX)?;
        }
    }
    Some(last_id)
}

struct Planner<'a> {
    local: &'a Catalog,
    source: &'a Source,
    refusals: &'a Refusals,
    edits_max: usize,
    bytes: usize,
    added_ids: BTreeSet<i32>,
    /// The settings of this registry after the step.
    global: Settings,
    step: Step,
}

struct Subject<'a> {
    name: &'a str,
    used: SubjectUse,
    /// Whether the source wins a difference.
    yields: bool,
    /// Of both registries, after the step.
    last_version: i32,
    /// Here, after the step.
    version_count: usize,
}

impl<'a> Planner<'a> {
    fn follow_subject(&mut self, name: &str, used: SubjectUse) {
        let (local, source) = (self.local, &self.source.catalog);
        let (ours, theirs) = (local.versions(name), source.versions(name));
        if used == SubjectUse::Local {
            return;
        }
        if used != SubjectUse::Copied && !ours.is_empty() && !self.has_common_schema(name) {
            if !theirs.is_empty() {
                let text =
                    "a subject with this name and other schemas is here; delete it permanently to copy the source's";
                self.step.report.lacks(name, used, text.to_owned());
            }
            return;
        }
        let last_version = ours.iter().chain(theirs).map(|found| found.version).max().unwrap_or(0);
        let yields = matches!(used, SubjectUse::Copied | SubjectUse::Shared);
        let mut subject = Subject { name, used, yields, last_version, version_count: ours.len() };
        if yields || ours.is_empty() {
            // The subject must behave as at the source, also under other settings of the registry.
            let (own, global) = (source.own_settings(name), source.own_settings(""));
            let level =
                Some(global.level.unwrap_or_default()).filter(|it| *it != self.global.level.unwrap_or_default());
            let normalize =
                Some(global.normalize == Some(true)).filter(|it| *it != (self.global.normalize == Some(true)));
            let wanted = Settings { level: own.level.or(level), normalize: own.normalize.or(normalize), mode: None };
            self.follow_settings(name, used, wanted);
        }
        for &wanted in theirs {
            if let Err(cause) = self.follow_version(&mut subject, wanted) {
                self.step.report.lacks(
                    name,
                    used,
                    format!("version {} (id {}): {cause:.500}", wanted.version, wanted.id),
                );
            }
        }
        if used == SubjectUse::Copied && !theirs.is_empty() && self.source.omissions.is_empty() {
            for own in local.live_versions(name).filter(|own| source.version(name, own.version).is_none()) {
                let entry = entries::version(name, Versioned { is_deleted: true, ..own });
                let text = match self.edit(name, Some(own.version), "delete", None, vec![entry]) {
                    Ok(()) => format!("the source lacks version {}, so the link soft-deletes it", own.version),
                    Err(cause) => cause,
                };
                self.step.report.notes.push((name.to_owned(), text));
            }
        }
    }

    fn has_common_schema(&self, subject: &str) -> bool {
        let digests = |catalog: &Catalog| -> BTreeSet<_> {
            catalog.versions(subject).iter().filter_map(|found| Some(catalog.key(found.id).ok()?.1)).collect()
        };
        !digests(self.local).is_disjoint(&digests(&self.source.catalog))
    }

    /// The error is the reason why the version is missing.
    fn follow_version(&mut self, subject: &mut Subject<'_>, wanted: Versioned) -> Result<(), String> {
        let (local, name, Versioned { version, id, .. }) = (self.local, subject.name, wanted);
        let content = self.usable(id)?;
        // A schema takes at most one GUID besides its own, so that two sources cannot take turns.
        let lacks_guid = |stored: &Content| stored.guid != content.guid && stored.guid == stored.derived_guid;
        let renamed = local.schema(id).ok().filter(|stored| lacks_guid(stored)).map(|it| it.with_guid(content.guid));
        let schema = if local.schema(id).is_ok() { renamed.as_ref() } else { Some(content) }.map(|it| (id, it));
        let found = local.version(name, version);
        if let Some(found) = found.filter(|found| found.id == id) {
            self.step.report.present_count += 1;
            let next = if subject.yields { wanted } else { found };
            if next != found || schema.is_some() {
                let action = if next.is_deleted { "delete" } else { "import" };
                self.edit(name, Some(version), action, schema, vec![entries::version(name, next)])?;
            }
            return Ok(());
        }

        for reference in &content.references {
            let key = |catalog: &Catalog| catalog.key(catalog.referenced(reference).ok()?.id).ok();
            if key(local).is_none() || key(local) != key(&self.source.catalog) {
                let (number, other) = (reference.version, &reference.subject);
                let text =
                    format!("version {version} (id {id}) references version {number} of {other}, which is not copied");
                self.step.waiting.lacks(name, subject.used, text);
                self.step.report.pending_count += 1;
                return Ok(());
            }
        }
        if subject.version_count >= versions_max(name) {
            return Err("the subject has too many versions; delete old ones permanently in both registries".to_owned());
        }
        let mut versions = vec![entries::version(name, wanted)];
        if let Some(found) = found {
            versions.push(entries::version(name, self.set_aside(subject, found, content)?));
        }
        self.edit(name, Some(version), if found.is_some() { "replace" } else { "import" }, schema, versions)?;
        subject.version_count += 1;
        self.step.report.pending_count += 1;
        Ok(())
    }

    fn usable(&self, id: i32) -> Result<&'a Content, String> {
        if let Some(cause) = self.source.unusable.get(&id) {
            return Err(cause.clone());
        }
        let content = self.source.catalog.schema(id).map_err(|_| "the source did not send its schema")?;
        if self.local.schema(id).is_ok_and(|stored| stored.digest != content.digest) {
            return Err("the id is another schema here, so copied records would be misread; keep using the source's \
                        registry for them, and give the link --schemas=false"
                .to_owned());
        }
        Ok(content)
    }

    /// Frees a version's number for `next`. The version stays in its subject, so that the same users can read its id.
    fn set_aside(&mut self, subject: &mut Subject<'_>, found: Versioned, next: &Content) -> Result<Versioned, String> {
        let Versioned { version, id, .. } = found;
        let is_same = self.local.schema(id).is_ok_and(|stored| stored.digest == next.digest);
        let breaks_reference = !is_same && self.local.referrers(subject.name, version).next().is_some();
        let number = subject.last_version.checked_add(1).filter(|_| (subject.yields || is_same) && !breaks_reference);
        subject.last_version = number.ok_or_else(|| {
            format!(
                "this version has id {id} here; if no record needs that id, delete the version permanently, after any \
                 schema that references it"
            )
        })?;
        let text = format!("version {version} has id {id} here, which the link keeps as a later, soft-deleted version");
        self.step.report.notes.push((subject.name.to_owned(), text));
        Ok(Versioned { version: subject.last_version, id, is_deleted: true })
    }

    /// Returns the settings after the step. The mode is each cluster's own.
    fn follow_settings(&mut self, subject: &str, used: SubjectUse, wanted: Settings) -> Settings {
        let own = self.local.own_settings(subject);
        let kept = if self.source.omissions.is_empty() { Settings::default() } else { own };
        let next =
            Settings { level: wanted.level.or(kept.level), normalize: wanted.normalize.or(kept.normalize), ..own };
        if next != own
            && let Err(cause) = self.edit(subject, None, "set config", None, vec![entries::settings(subject, next)])
        {
            self.step.report.lacks(subject, used, format!("its settings: {cause}"));
        }
        next
    }

    /// Leaves the edit to a later step if this one is full.
    fn edit(
        &mut self,
        subject: &str,
        version: Option<i32>,
        action: &'static str,
        schema: Option<(i32, &Content)>,
        others: Vec<SchemaEntry>,
    ) -> Result<(), String> {
        let key = (subject.to_owned(), version);
        if let Some(cause) = self.refusals.get(&key) {
            return Err(cause.clone());
        }
        let schema = schema.filter(|(id, _)| self.added_ids.insert(*id));
        self.bytes += schema.map_or(0, |(_, content)| content.bytes()) + others.len() * subject.len();
        if self.step.edits.is_empty() || (self.step.edits.len() < self.edits_max && self.bytes <= STEP_BYTES_MAX) {
            let entries = schema.map(|(id, content)| entries::schema(id, content)).into_iter().chain(others).collect();
            self.step.edits.push(Edit { key, action, entries });
        }
        Ok(())
    }
}

/// Twice the schemas that a registry holds.
const ID_DISTANCE: u32 = 1_000_000;
/// Half of the coordinators' limit for a change.
const STEP_BYTES_MAX: usize = 1 << 20;
