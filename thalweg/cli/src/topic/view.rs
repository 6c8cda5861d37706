//! Decodes, filters and prints the records of `topic consume`.

use std::io::{self, IsTerminal};

use clap::{Args, ValueEnum};
use thalweg_admin::failure::Failure;
use thalweg_client::Record;
use thalweg_common::conditions::Conditions;
use thalweg_common::pattern::Pattern;
use thalweg_common::record_json::print_decoded_json;
use thalweg_common::record_schema::named;
use thalweg_common::search::{Decoding, Findings, Search, Text};
use thalweg_common::terminal::Escaping;
use thalweg_common::text::printable;
use thalweg_model::TopicPartition;
use thalweg_schema::naming::Side;
use thalweg_schema_registry::client::{Decoded, Error, Resolver};

use super::console::Formatter;
use crate::shared::connection::Connection;
use crate::shared::record_format::{Printed, Printer};
use crate::shared::registry::RegistryOptions;

#[derive(Debug, Args)]
pub(super) struct ViewOptions {
    /// Show keys and values that name a schema as JSON; --decode=value decodes only values, even those that may be numbers
    #[arg(long, alias = "use-schema-registry", value_name = "PARTS", num_args = 0.., require_equals = true)]
    #[arg(value_delimiter = ',', default_missing_value = "auto")]
    decode: Vec<Part>,
    /// Print only the records whose JSON value matches, such as 'log.level == error or status >= 500'. Operators:
    /// ==, !=, <, <=, >, >=, contains, and =~ and !~ for regular expressions
    #[arg(long = "where", value_name = "CONDITIONS", conflicts_with = "share")]
    conditions: Option<Conditions>,
    /// Print only the records with this key; a number also matches an integer of 4 or 8 bytes
    #[arg(long, allow_negative_numbers = true, conflicts_with = "share")]
    key: Option<String>,
    /// Print only the records with this text in the key, value or headers, even where JSON has escaped it
    #[arg(long, value_name = "TEXT", conflicts_with = "share")]
    contains: Option<String>,
    /// As --contains, for a regular expression; begin it with (?i) to ignore case
    #[arg(long, value_name = "REGEX", conflicts_with = "share")]
    matches: Option<Pattern>,
}

impl ViewOptions {
    /// For all times.
    pub(super) fn search(&self) -> Search {
        Search {
            key: self.key.clone(),
            text: self.contains.as_deref().map(Text::new),
            pattern: self.matches.clone(),
            conditions: self.conditions.clone(),
            ..Search::default()
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Auto,
    Key,
    Value,
}

pub(super) struct View {
    printer: Printer,
    resolver: Option<Resolver>,
    parts: Vec<Part>,
    pub search: Search,
    /// For Kafka's console consumer, which has no search. It takes the place of [`View::print`].
    pub formatter: Option<Formatter>,
    /// Of stdout, which gets the printed records as they are.
    pub is_terminal: bool,
}

/// The key and the value of a record, as far as they were decoded.
struct Contents {
    key: Decoded,
    value: Decoded,
}

impl View {
    pub(super) async fn open(
        printer: Printer,
        search: Search,
        options: &ViewOptions,
        registry: &RegistryOptions,
        connection: &Connection,
    ) -> Result<View, Failure> {
        let mut resolver = None;
        if !options.decode.is_empty() {
            let client = registry.open(connection).await?;
            // Before a share group counts a delivery attempt. Not every registry has this route.
            if let Err(error @ (Error::Unreachable { .. } | Error::Refused { status: 401, .. })) =
                client.cluster_id().await
            {
                return Err(error.into());
            }
            resolver = Some(Resolver::new(client));
        } else if registry.is_given() {
            return Err(Failure::usage("the --schema-registry flags need --decode"));
        }
        let is_terminal = io::stdout().is_terminal();
        Ok(View { printer, resolver, parts: options.decode.clone(), search, formatter: None, is_terminal })
    }

    /// Without decoding, [`View::print`] never waits.
    pub(super) fn decodes(&self) -> bool {
        self.resolver.is_some()
    }

    /// `None` if the search leaves the record out. Otherwise the warnings that go with it.
    ///
    /// # Errors
    /// The registry is unavailable. The record must not be committed.
    pub(super) async fn print(
        &self,
        out: &mut Vec<u8>,
        tp: &TopicPartition,
        record: &Record,
        findings: &mut Findings,
    ) -> Result<Option<Vec<String>>, Failure> {
        if !self.search.has_time(record, findings) {
            return Ok(None);
        }
        let contents = if self.decodes() { self.decode(tp, record).await? } else { Contents::RAW };
        let (key, value) = (decoding(&contents.key), decoding(&contents.value));
        if !self.search.has_key(record, key, findings) || !self.search.has_contents(record, key, value, findings) {
            return Ok(None);
        }

        let out = &mut Escaping::buffered(out, self.is_terminal);
        let raw = Printed {
            topic: tp.topic.as_str(),
            partition: tp.partition.0,
            offset: record.offset.0,
            timestamp: record.timestamp.0,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
        };
        if let Printer::Json = self.printer {
            print_decoded_json(out, &raw, &contents.key, &contents.value)?;
            return Ok(Some(Vec::new()));
        }
        self.printer.print(out, &Printed { key: key.json_or(raw.key), value: value.json_or(raw.value), ..raw })?;

        let mut warnings = Vec::new();
        for (side, decoded) in [("key", &contents.key), ("value", &contents.value)] {
            if let Decoded::Raw { reason, .. } = decoded
                && (side == "value" || self.printer.shows_key())
            {
                warnings.push(format!(
                    "warning: {}: the {side} is shown raw: {}",
                    place(tp, record),
                    printable(reason)
                ));
            }
        }
        Ok(Some(warnings))
    }

    async fn decode(&self, tp: &TopicPartition, record: &Record) -> Result<Contents, Failure> {
        let mut contents = Contents::RAW;
        let Some(resolver) = &self.resolver else { return Ok(contents) };
        let parts = [(Part::Key, Side::Key, &mut contents.key), (Part::Value, Side::Value, &mut contents.value)];
        for (part, side, decoded) in parts {
            let is_named = self.parts.contains(&part);
            if let Some(mut named) = named(record, side).filter(|_| is_named || self.parts.contains(&Part::Auto)) {
                if is_named {
                    named.name = named.name.trusted();
                }
                let at_record = |error| Failure::from(error).at(&format!("cannot decode {}", place(tp, record)));
                *decoded = resolver.decode_named(tp.topic.as_str(), named).await.map_err(at_record)?;
            }
        }
        Ok(contents)
    }
}

impl Contents {
    const RAW: Contents = Contents { key: Decoded::Unframed, value: Decoded::Unframed };
}

fn decoding(decoded: &Decoded) -> Decoding<'_> {
    match decoded {
        Decoded::Json { json, .. } => Decoding::Json(json),
        Decoded::Raw { .. } => Decoding::Failed,
        _ => Decoding::None,
    }
}

fn place(tp: &TopicPartition, record: &Record) -> String {
    format!("offset {} of {}:{}", record.offset.0, tp.topic.as_str(), tp.partition.0)
}
