//! Follows what the source's groups subscribe to: their patterns, and the topics in which they have no position yet.

use thalweg_model::TopicName;
use thalweg_model::limits::STRING_BYTES_MAX;
use thalweg_proto::v1::SubscribedTopics;

use super::offsets::Scope;

/// Of one group.
#[derive(Debug, Default)]
pub(super) struct Subscription {
    /// `None` if the source does not report it, or if it does not concern the link.
    wanted: Option<SubscribedTopics>,
    pub written: Option<SubscribedTopics>,
    /// A pattern gives starts only in topics that are not among the names. So a position, which a seek may have stored before any
    /// member saw the topic, must not make a name of it.
    pub has_patterns: bool,
}

impl Subscription {
    /// `is_linked` tells whether the link copies offsets of the group. `are_written` is `None` for a topic in which it copies none.
    pub(super) fn observe(
        &mut self,
        mut source: Option<SubscribedTopics>,
        is_linked: bool,
        are_written: impl Fn(&str) -> Option<bool>,
        scope_of: impl Fn(&str) -> Scope,
    ) {
        if let Some(source) = &mut source {
            self.has_patterns = !source.patterns.is_empty();
            // Without patterns, offsets bring their topic's name along. With them, the name must not arrive before the offsets.
            source.names.retain(|name| are_written(name).is_none_or(|are_written| are_written && self.has_patterns));
        }
        let may_be_copied = |name: &String| matches!(scope_of(name), Scope::Copied | Scope::Selected);
        let is_wanted = |source: &SubscribedTopics| {
            is_linked || self.written.is_some() || !source.patterns.is_empty() || source.names.iter().any(may_be_copied)
        };
        self.wanted = source.filter(is_wanted);
    }

    pub(super) fn change(&self) -> Option<SubscribedTopics> {
        self.wanted.as_ref().filter(|_| self.wanted != self.written).cloned()
    }
}

/// Leaves out what no source stores, so that the coordinators never refuse the rest of a command for it.
pub(crate) fn storable(mut names: Vec<String>, mut patterns: Vec<String>) -> SubscribedTopics {
    let mut bytes = 0;
    let mut fits = |text: &str| {
        bytes += text.len() + 1;
        bytes <= BYTES_MAX
    };
    patterns.retain(|pattern| pattern.len() <= STRING_BYTES_MAX && fits(pattern));
    names.retain(|name| TopicName::new(name).is_ok() && fits(name));
    SubscribedTopics { names, patterns }
}

/// What the coordinators keep of one group.
const BYTES_MAX: usize = 128 << 10;
