//! What a member wants to read.

use std::collections::BTreeSet;

use regex::bytes::Regex;
use thalweg_model::collect::CollectTree;
use thalweg_wire::re2::{self, Alphabet};

use crate::error::{ClientError, Result};
use crate::metadata::Metadata;

#[derive(Clone, Debug, Default)]
pub(crate) struct Subscription {
    /// With a pattern: its last matches in a classic group, and none where the coordinator matches.
    pub(crate) topics: BTreeSet<String>,
    pub(crate) pattern: Option<Pattern>,
}

/// Matches whole topic names.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    pub(super) text: String,
    regex: Regex,
}

impl Pattern {
    pub(crate) fn new(text: &str) -> Result<Pattern> {
        let as_re2 = |error| re2::translate(text, Alphabet::Ascii).and_then(|text| Regex::new(&text).ok()).ok_or(error);
        let regex = Regex::new(&format!("^(?:{text})$")).or_else(as_re2).map_err(|error| ClientError::InvalidUse {
            what: format!("'{text}' is no pattern of topic names: {error}"),
            remedy: "correct it".to_owned(),
        })?;
        Ok(Pattern { text: text.to_owned(), regex })
    }

    pub(crate) fn matches_in(&self, all: &Metadata) -> BTreeSet<String> {
        let names = all.topics.values().filter(|topic| !topic.is_internal).map(|topic| &topic.name);
        names.filter(|name| self.regex.is_match(name.as_bytes())).cloned().collect_tree()
    }
}
