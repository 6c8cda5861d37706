//! Sets up the log on standard error.

use std::io::{self, IsTerminal};

use anyhow::{Context, Result};
use thalweg_broker::config::log_levels;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, reload};

use super::recent_log::RecentLog;
use crate::common::text::printable;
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
    // A failed write would be reported with `eprintln!`, which panics if standard error is a file on a full disk.
    let logs = tracing_subscriber::fmt::layer().with_writer(io::stderr).log_internal_errors(false);
    match format {
        LogFormat::Text => filtered.with(logs.with_ansi(io::stderr().is_terminal()).fmt_fields(EscapedFields)).init(),
        LogFormat::Json => filtered.with(logs.json().flatten_event(true)).init(),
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

/// Keeps each entry on one line, whatever names clients choose.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable(&text))
    }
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
    fn a_filter_for_an_unknown_module_does_not_turn_the_log_off() {
        assert_eq!(directives("kafka=DEBUG"), ("info,openraft=error,kafka=DEBUG".to_owned(), vec!["kafka=DEBUG"]));
        for filter in ["warn,h2=debug", "quota=debug"] {
            assert_eq!(directives(filter), (filter.to_owned(), vec![]));
        }
    }
}
