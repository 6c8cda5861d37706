//! Runs `topic produce` and `topic consume` with the line formats of Kafka's console producer and consumer.

mod formatter;
mod reader;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Command, FromArgMatches};
use thalweg_admin::failure::Failure;

pub(crate) use self::formatter::{Formatter, java_double};
pub(crate) use self::reader::Reader;
use super::TopicCommand;
use super::consume::Consume;
use super::produce::Produce;
use crate::shared::connection::Connection;
use crate::shared::output::note;

/// What the console consumer adds to `topic consume`.
#[derive(Clone, Debug)]
pub(crate) struct Output {
    pub formatter: Formatter,
    /// The command ends after this time without a record.
    pub idle_max: Option<Duration>,
}

/// `words` are the arguments of `topic consume`.
pub(crate) async fn consume(words: Vec<String>, connection: Connection, output: Output) -> Result<(), Failure> {
    let mut verb: Consume = parse(words)?;
    (verb.connection, verb.console) = (connection, Some(output));
    Box::pin(super::run(TopicCommand::Consume(verb))).await
}

/// `words` are the arguments of `topic produce`.
pub(crate) async fn produce(words: Vec<String>, connection: Connection, reader: Reader) -> Result<(), Failure> {
    let mut verb: Produce = parse(words)?;
    (verb.connection, verb.console) = (connection, Some(reader));
    Box::pin(super::run(TopicCommand::Produce(verb))).await
}

/// The console consumer's last line.
pub(crate) fn note_total(count: u64) {
    note(&format!("Processed a total of {count} messages"));
}

fn parse<T: Args + FromArgMatches>(words: Vec<String>) -> Result<T, Failure> {
    let matches = T::augment_args(Command::new("verb").no_binary_name(true)).try_get_matches_from(words);
    let verb = matches.and_then(|matches| T::from_arg_matches(&matches));
    verb.map_err(|error| Failure::usage(error.to_string().lines().next().unwrap_or_default()))
}

/// The values of `--property` that are not yet applied.
struct Properties(BTreeMap<String, String>);

impl Properties {
    fn text(&mut self, key: &str, default: &str) -> String {
        self.0.remove(key).unwrap_or_else(|| default.to_owned())
    }

    fn flag(&mut self, key: &str, default: bool) -> Result<bool, Failure> {
        let Some(text) = self.0.remove(key) else { return Ok(default) };
        text.trim().to_ascii_lowercase().parse().map_err(|_| Failure::usage(format!("{key} is true or false")))
    }

    /// Kafka ignores the keys that it does not know, so they are no error.
    fn note_unused(self) {
        if !self.0.is_empty() {
            note(&format!("--property: not used by this command: {}", Vec::from_iter(self.0.into_keys()).join(", ")));
        }
    }
}
