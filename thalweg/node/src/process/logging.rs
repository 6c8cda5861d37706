//! Sets up the log on standard error.

use std::fmt::Debug;
use std::io::{self, IsTerminal, Write};

use anyhow::{Context, Result};
use serde_json::Value;
use thalweg_broker::config::log_levels;
use thalweg_common::redact::messages::presentable;
use thalweg_common::terminal::Escaping;
use thalweg_common::text::printable;
use tracing::field::{Field, Visit};
use tracing_subscriber::field::{MakeVisitor, RecordFields, VisitOutput};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, reload};

use super::recent_log::RecentLog;
use super::stdio::{self, Stderr};
use crate::node::config::LogFormat;

/// Sends logs to standard error. `level` is a level or a filter such as `info,thalweg_broker=debug`.
///
/// # Errors
/// A filter that cannot be read; the configuration's fault.
pub fn start(format: LogFormat, level: &str) -> Result<()> {
    let (mut filter, unknown) = directives(level);
    if !filter.contains("object_store") {
        // It logs each retry of each request, which floods the log during an outage of the bucket.
        filter.push_str(",object_store=off");
    }
    let parsed = EnvFilter::try_new(&filter).with_context(|| format!("invalid log.level '{level}'; {LEVELS}"))?;
    let (reloadable, handle) = reload::Layer::new(parsed);
    let filtered = tracing_subscriber::registry().with(reloadable).with(RecentLog);
    stdio::start_queues().context("threads cannot be started; raise the limit on processes")?;
    // Internal errors would be reported with `eprintln!`, which can block or panic.
    let logs = tracing_subscriber::fmt::layer().with_writer(|| Stderr).log_internal_errors(false);
    match format {
        LogFormat::Text => filtered.with(logs.with_ansi(io::stderr().is_terminal()).fmt_fields(EscapedFields)).init(),
        LogFormat::Json => filtered.with(logs.json().flatten_event(true).with_writer(|| RedactedJson)).init(),
    }
    log_levels::install(&filter, move |filter| {
        let parsed = EnvFilter::try_new(filter).map_err(|error| error.to_string())?;
        handle.reload(parsed).map_err(|error| error.to_string())
    });
    for word in unknown {
        tracing::warn!("'{word}' in log.level is not a level or a module of Thalweg; {LEVELS}");
    }
    Ok(())
}

/// Returns the filter and its unknown words. `EnvFilter` takes any word for a module and turns all others off, so a
/// filter with an unknown word gets the default level.
fn directives(level: &str) -> (String, Vec<&str>) {
    let words = level.split(',').map(str::trim).filter(|word| !word.is_empty());
    let mut words: Vec<String> = words
        .map(|word| match word.rsplit_once('=') {
            Some((module, level)) => format!("{module}={}", level_name(level)),
            None => level_name(word).to_owned(),
        })
        .collect();
    let is_level = |word: &str| level_name(word).parse::<LevelFilter>().is_ok();
    let has_level = words.iter().any(|word| is_level(word));
    let is_known = |word: &str| {
        is_level(word) || (has_level && word.contains('=')) || MODULES.iter().any(|name| word.starts_with(name))
    };
    let unknown: Vec<&str> =
        level.split(',').map(str::trim).filter(|word| !word.is_empty() && !is_known(word)).collect();
    if words.is_empty() || (!unknown.is_empty() && !has_level) {
        words.insert(0, crate::node::config::LogSection::default().level);
    }
    (words.join(","), unknown)
}

/// Accepts the level names of Log4j, Python and syslog.
fn level_name(word: &str) -> &str {
    match word.to_ascii_lowercase().as_str() {
        "warning" => "warn",
        "err" | "fatal" | "critical" => "error",
        "none" => "off",
        _ => word,
    }
}

/// Keeps each entry on one line and free of secrets, whatever names clients choose.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        let mut visitor = RedactedValues(DefaultFields::new().make_visitor(Writer::new(&mut text)));
        fields.record(&mut visitor);
        visitor.0.finish()?;
        writer.write_str(&printable(&text))
    }
}

/// Treats each value alone, so that a name which looks like a secret cannot hide the fields after it.
struct RedactedValues<V>(V);

impl<V: Visit> Visit for RedactedValues<V> {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.record_str(field, &presentable(value));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        // tracing passes messages and `Display` values this way too.
        let text = format!("{value:?}");
        self.0.record_debug(field, &format_args!("{}", presentable(&text)));
    }
}

/// Standard error for JSON entries. Each write is one entry.
struct RedactedJson;

impl Write for RedactedJson {
    fn write(&mut self, entry: &[u8]) -> io::Result<usize> {
        let redacted = redacted_entry(entry);
        let mut out = Escaping::buffered(Stderr, io::stderr().is_terminal());
        out.write_all(redacted.as_ref().map_or(entry, String::as_bytes))?;
        Ok(entry.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Stderr.flush()
    }
}

/// `None` if the entry can stay as it is.
fn redacted_entry(entry: &[u8]) -> Option<String> {
    let original: Value = serde_json::from_slice(entry).ok()?;
    let mut redacted = original.clone();
    for value in redacted.as_object_mut()?.values_mut() {
        if let Value::String(text) = value {
            *text = presentable(text);
        }
    }
    (redacted != original).then(|| format!("{redacted}\n"))
}

const LEVELS: &str = "use error, warn, info, debug, trace, or a filter such as info,thalweg_broker=debug";
const MODULES: [&str; 4] = ["thalweg", "openraft", "audit", "quota"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_level_does_not_turn_the_log_off() {
        assert_eq!(directives("WARNING, audit=fatal"), ("warn,audit=error".to_owned(), vec![]));
        assert_eq!(directives("verbose"), ("info,openraft=error,verbose".to_owned(), vec!["verbose"]));
        assert_eq!(directives("thalweg_broker").0, "thalweg_broker");
    }

    #[test]
    fn a_json_entry_loses_its_secrets_and_stays_json() {
        let redacted = redacted_entry(br#"{"change":"password=a","peer":"b"}"#);
        assert_eq!(redacted.unwrap(), "{\"change\":\"password=(hidden)\",\"peer\":\"b\"}\n");
        assert_eq!(redacted_entry(br#"{"peer":"b"}"#), None);
    }

    #[test]
    fn a_filter_for_an_unknown_module_does_not_turn_the_log_off() {
        assert_eq!(directives("kafka=DEBUG"), ("info,openraft=error,kafka=DEBUG".to_owned(), vec!["kafka=DEBUG"]));
        for filter in ["warn,h2=debug", "quota=debug"] {
            assert_eq!(directives(filter), (filter.to_owned(), vec![]));
        }
    }
}
