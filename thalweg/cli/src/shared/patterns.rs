//! Regular expressions that choose topics.

use regex::bytes::RegexSet;
use thalweg_admin::failure::Failure;
use thalweg_client::TopicInfo;
use thalweg_client::admin::Admin;
use thalweg_wire::re2::{Alphabet, translate};

/// The topics that match now, without internal ones.
pub(crate) async fn matching_topics(admin: &Admin, patterns: &[String]) -> Result<Vec<TopicInfo>, Failure> {
    let matches = matcher(patterns)?;
    Ok(admin.topics().await?.into_values().filter(|topic| !topic.is_internal && matches(&topic.name)).collect())
}

pub(crate) fn no_match() -> Failure {
    Failure::not_found("no topic matches; a pattern covers the whole name, as in 'orders.*'; see `thalweg topic list`")
}

/// Whether one of the patterns matches a topic's whole name.
pub(crate) fn matcher(patterns: &[String]) -> Result<impl Fn(&str) -> bool + use<>, Failure> {
    matcher_in(patterns, Alphabet::Ascii)
}

/// As [`matcher`], for names of another alphabet, such as the ids of groups.
pub(crate) fn matcher_in(patterns: &[String], alphabet: Alphabet) -> Result<impl Fn(&str) -> bool + use<>, Failure> {
    let invalid =
        |pattern: &str| Failure::usage(format!("'{pattern}' is not a regular expression; '.*' matches any text"));
    let translated = patterns.iter().map(|pattern| translate(pattern, alphabet).ok_or_else(|| invalid(pattern)));
    let set = RegexSet::new(translated.collect::<Result<Vec<_>, _>>()?).map_err(|_| invalid(&patterns.join(",")))?;
    Ok(move |name: &str| set.is_match(name.as_bytes()))
}
