//! Decides which cluster's applications use a subject of the schema registry.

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
    /// The link has not created its topics yet.
    is_plan: bool,
    without_topic: SubjectUse,
}

impl Subjects {
    pub fn new(local: Local, selection: Arc<Selection>, is_plan: bool) -> Subjects {
        let without_topic = if local.is_finished() {
            SubjectUse::Local
        } else if local.topics.values().all(|topic| topic.is_copied()) {
            SubjectUse::Shared
        } else {
            SubjectUse::Contested
        };
        Subjects { local, selection, is_plan, without_topic }
    }

    /// The empty subject stands for the registry's own settings.
    pub fn use_of(&self, subject: &str) -> SubjectUse {
        let topic = subject.strip_suffix("-key").or_else(|| subject.strip_suffix("-value"));
        let Some(topic) = topic.filter(|_| self.without_topic != SubjectUse::Local) else { return self.without_topic };
        if self.local.copies(topic) {
            SubjectUse::Copied
        } else if self.local.topics.contains_key(topic) || self.local.image.topic(topic).is_some() {
            SubjectUse::Local
        } else if self.is_plan && self.selection.has_topic(topic) {
            SubjectUse::Copied
        } else {
            SubjectUse::Unneeded
        }
    }
}
