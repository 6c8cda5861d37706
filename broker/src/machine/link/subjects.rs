//! Decides which cluster's applications use a subject of the schema registry.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::follow::{Local, Selection};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectUse {
    /// The link copies its topic.
    Copied,
    /// It names no topic, and the link has promoted nothing.
    Shared,
    /// It names no topic, and some applications have moved here.
    Contested,
    /// Its topic is neither copied nor here.
    Unneeded,
    /// Its topic is promoted or was never the link's, or the link has finished.
    Local,
}

pub(crate) struct Subjects {
    local: Local,
    selection: Arc<Selection>,
    /// In a dry run, the topics that the link would take. Those of a reversed link exist here already.
    planned: Option<BTreeSet<String>>,
    without_topic: SubjectUse,
}

impl Subjects {
    pub(crate) fn new(local: Local, selection: Arc<Selection>, planned: Option<BTreeSet<String>>) -> Subjects {
        let without_topic = if local.is_finished() {
            SubjectUse::Local
        } else if local.topics.values().all(|topic| topic.is_copied()) {
            SubjectUse::Shared
        } else {
            SubjectUse::Contested
        };
        Subjects { local, selection, planned, without_topic }
    }

    /// The empty subject stands for the registry's own settings.
    pub(crate) fn use_of(&self, subject: &str) -> SubjectUse {
        let topic = subject.strip_suffix("-key").or_else(|| subject.strip_suffix("-value"));
        let Some(topic) = topic.filter(|_| self.without_topic != SubjectUse::Local) else { return self.without_topic };
        if self.local.copies(topic) || self.planned.as_ref().is_some_and(|planned| planned.contains(topic)) {
            SubjectUse::Copied
        } else if self.local.topics.contains_key(topic) || self.local.image.topic(topic).is_some() {
            SubjectUse::Local
        } else if self.planned.is_some() && self.selection.has_topic(topic) {
            SubjectUse::Copied
        } else {
            SubjectUse::Unneeded
        }
    }
}
