//! The setting with which a topic accepts dead letters.

use crate::machine::image::{ConfigScope, Image};

pub(crate) fn is_enabled(image: &Image, topic: &str) -> bool {
    let overrides = image.overrides(&ConfigScope::Topic(topic.to_owned()));
    overrides.get(ENABLE_KEY).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

pub(crate) const ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";
