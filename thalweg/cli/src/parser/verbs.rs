//! Tips for an unknown command, by its meaning before its letters.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use clap::{Command, Error};

use super::usage::context;

pub(super) fn with_tip(mut error: Error, grammar: &Command, words: &[OsString]) -> Error {
    let (mut command, mut path) = (grammar, "thalweg".to_owned());
    for word in words.iter().skip(1) {
        let Some(next) = command.find_subcommand(word) else { break };
        (command, path) = (next, format!("{path} {}", next.get_name()));
    }
    let typed = context(&error, ContextKind::InvalidSubcommand).to_owned();
    let similar = error.remove(ContextKind::SuggestedSubcommand);
    let meant = by_meaning(command, &typed, words);
    if !meant.is_empty() {
        let lines: Vec<String> = meant.iter().take(SHOWN_MAX).map(|words| format!("`{path} {words}`")).collect();
        let tip = format!("use {}", lines.join(" or "));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    } else if let Some(ContextValue::Strings(mut names)) = similar {
        // The parser also offers hidden commands, and words that share only a few letters.
        names.retain(|name| {
            let is_close = name.starts_with(&typed) || name.len().abs_diff(typed.len()) <= 2;
            is_close && command.find_subcommand(name).is_some_and(|found| !found.is_hide_set())
        });
        if !names.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
        }
    }
    error
}

/// The commands below `command` that are a synonym of `typed`, or that have it as a verb.
fn by_meaning(command: &Command, typed: &str, words: &[OsString]) -> Vec<String> {
    let visible = || command.get_subcommands().filter(|one| !one.is_hide_set() && one.get_name() != "help");
    let is_synonym = |name: &&str| SYNONYMS.iter().any(|set| set.contains(&typed) && set.contains(name));
    let synonyms: Vec<String> = visible().map(Command::get_name).filter(is_synonym).map(str::to_owned).collect();
    if !synonyms.is_empty() {
        return synonyms;
    }
    let nouns = || visible().filter(|noun| noun.find_subcommand(typed).is_some()).map(Command::get_name);
    // As in `thalweg list groups`.
    let named = nouns().find(|noun| words.iter().any(|word| word.to_string_lossy().trim_end_matches('s') == *noun));
    nouns().filter(|noun| named.is_none_or(|named| named == *noun)).map(|noun| format!("{noun} {typed}")).collect()
}

const SYNONYMS: [&[&str]; 7] = [
    &["create", "add", "new", "register"],
    &["list", "ls"],
    &["describe", "show", "get", "info", "status"],
    &["alter", "update", "edit", "set"],
    &["delete", "remove", "rm", "drop"],
    &["produce", "write", "send", "publish"],
    &["consume", "read", "tail", "cat"],
];
const SHOWN_MAX: usize = 3;
