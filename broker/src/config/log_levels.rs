//! The log levels of this process, under the names of Kafka's `broker-loggers`. A logger is a target of `tracing`.
//!
//! Clients see `.` in place of `::`, because Kafka's tool refuses a colon. It also changes only the loggers that are listed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, OnceLock, PoisonError};

use thalweg_model::collect::CollectTree;

/// Lets clients read and change the log levels. Only the first call in a process counts.
///
/// `filter` is the filter in force, such as `info,audit=warn`. `reload` replaces it with another one of that syntax.
pub fn install(filter: &str, reload: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static) {
    INSTALLED.get_or_init(|| ProcessLog::new(filter, Box::new(reload)));
}

pub(crate) fn installed() -> Option<&'static ProcessLog> {
    INSTALLED.get()
}

type Reload = Box<dyn Fn(&str) -> Result<(), String> + Send + Sync>;
/// Levels by logger.
type Levels = BTreeMap<String, &'static str>;

pub(crate) struct ProcessLog {
    filter: String,
    /// Those of `filter`.
    configured: Levels,
    changed: Mutex<Levels>,
    reload: Reload,
}

impl ProcessLog {
    fn new(filter: &str, reload: Reload) -> ProcessLog {
        // A filter may also give a level by its number.
        let level = |name: &str| level(name).or_else(|| LEVELS.get(name.parse::<usize>().ok()?).copied());
        let directive = |text: &str| match (text.rsplit_once('='), level(text)) {
            (Some((logger, name)), _) => Some((logger.to_owned(), level(name)?)),
            (None, Some(level)) => Some((ROOT.to_owned(), level)),
            (None, None) => Some((text.to_owned(), "TRACE")),
        };
        let configured = filter.split(',').filter_map(directive).filter(|(logger, _)| is_path(logger)).collect();
        ProcessLog { filter: filter.to_owned(), configured, changed: Mutex::default(), reload }
    }

    /// Each logger with the level in force.
    pub(crate) fn levels(&self) -> Vec<(String, &'static str)> {
        let mut set = self.configured.clone();
        set.extend(self.keeping_audit(&self.changed.lock().unwrap_or_else(PoisonError::into_inner)));
        let loggers: BTreeSet<&str> =
            LOGGERS.into_iter().chain(MODULES).chain(set.keys().map(String::as_str)).collect_tree();
        loggers.into_iter().map(|logger| (logger.replace("::", "."), in_force(&set, logger))).collect()
    }

    /// Adds the configured level of the audit log, if it would inherit a quieter one from `changed`.
    fn keeping_audit(&self, changed: &Levels) -> Levels {
        let (mut all, mut changed) = (self.configured.clone(), changed.clone());
        all.extend(changed.clone());
        let configured = in_force(&self.configured, AUDIT);
        if is_quieter(in_force(&all, AUDIT), configured) {
            changed.entry(AUDIT.to_owned()).or_insert(configured);
        }
        changed
    }

    /// Makes all changes or none. A logger without a level returns to the configured one.
    pub(crate) fn change(&self, changes: &[(&str, Option<&str>)], validate_only: bool) -> Result<(), String> {
        let mut changed = self.changed.lock().unwrap_or_else(PoisonError::into_inner);
        let mut next = changed.clone();
        for (logger, name) in changes {
            let logger = logger.replace('.', "::");
            self.check_logger(&logger)?;
            let unknown = |name| format!("'{name:.64}' is not a log level; use one of {}", LEVELS.join(", "));
            match name {
                Some(name) => next.insert(logger, level(name).ok_or_else(|| unknown(name))?),
                None => next.remove(&logger),
            };
            if next.len() > CHANGED_MAX {
                return Err(format!("at most {CHANGED_MAX} loggers can have a changed level; delete some"));
            }
        }
        if next.get(AUDIT).is_some_and(|level| is_quieter(level, "INFO")) {
            return Err("only log.level in the node's configuration can set the audit log below INFO".to_owned());
        }
        if validate_only || next == *changed {
            return Ok(());
        }
        // A later directive replaces an earlier one of the same target.
        let levels = self.keeping_audit(&next);
        let filter = levels.iter().fold(self.filter.clone(), |filter, (logger, level)| match logger.as_str() {
            ROOT => format!("{filter},{level}"),
            _ => format!("{filter},{logger}={level}"),
        });
        // Before the change, which may hide this line.
        tracing::warn!(filter, "a client changes the log levels");
        (self.reload)(&filter)?;
        *changed = next;
        Ok(())
    }

    fn check_logger(&self, logger: &str) -> Result<(), String> {
        let top = logger.split("::").next().unwrap_or_default();
        if is_path(logger) && (LOGGERS.contains(&top) || self.configured.contains_key(logger)) {
            return Ok(());
        }
        Err(format!(
            "there is no logger '{:.128}'; use one of {}, or a module such as thalweg_broker.replication",
            logger.replace("::", "."),
            LOGGERS.join(", ")
        ))
    }
}

fn in_force(levels: &Levels, logger: &str) -> &'static str {
    // Of the prefixes of a name, the longest sorts last.
    let nearest = levels.iter().rev().find(|(prefix, _)| logger.starts_with(prefix.as_str()));
    nearest.map(|(_, level)| level).or(levels.get(ROOT)).copied().unwrap_or("OFF")
}

fn is_quieter(level: &str, other: &str) -> bool {
    let position = |name| LEVELS.iter().position(|known| *known == name);
    position(level) < position(other)
}

/// `tracing` has no level above ERROR.
fn level(name: &str) -> Option<&'static str> {
    let name = if name.trim().eq_ignore_ascii_case("FATAL") { "ERROR" } else { name.trim() };
    LEVELS.into_iter().find(|level| level.eq_ignore_ascii_case(name))
}

fn is_path(logger: &str) -> bool {
    (1..=128).contains(&logger.len())
        && logger.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_:".contains(&byte))
}

static INSTALLED: OnceLock<ProcessLog> = OnceLock::new();

/// Holds the level of every logger that has none of its own.
pub(crate) const ROOT: &str = "root";
const AUDIT: &str = "audit";
const LEVELS: [&str; 6] = ["OFF", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
const LOGGERS: [&str; 10] = [
    ROOT,
    AUDIT,
    "object_store",
    "openraft",
    "quota",
    "thalweg",
    "thalweg_broker",
    "thalweg_bucket",
    "thalweg_coordinator",
    "thalweg_storage",
];
const MODULES: [&str; 9] = [
    "thalweg_broker::api",
    "thalweg_broker::cluster",
    "thalweg_broker::link",
    "thalweg_broker::network",
    "thalweg_broker::node",
    "thalweg_broker::partition",
    "thalweg_broker::replication",
    "thalweg_broker::share",
    "thalweg_broker::tier",
];
const CHANGED_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn the_listed_modules_exist() {
        for module in MODULES {
            let folder = module.replace("thalweg_broker::", concat!(env!("CARGO_MANIFEST_DIR"), "/src/"));
            assert!(std::path::Path::new(&folder).is_dir(), "{module}");
        }
    }

    #[test]
    fn changes_are_laid_over_the_configured_filter_together_or_not_at_all() {
        let loaded = Arc::new(Mutex::new(Vec::new()));
        let sink = Arc::clone(&loaded);
        let reload = move |filter: &str| {
            sink.lock().unwrap().push(filter.to_owned());
            Ok(())
        };
        let log = ProcessLog::new("info,openraft=error", Box::new(reload));
        let shown = |logger: &str| log.levels().into_iter().find(|(name, _)| name == logger).unwrap().1;
        log.change(&[("thalweg", Some("DEBUG")), ("openraft", Some("warn")), (ROOT, Some("FATAL"))], false).unwrap();
        assert_eq!(["thalweg_broker", "openraft", "audit"].map(shown), ["DEBUG", "WARN", "INFO"]);
        for bad in [("kafka.server", Some("INFO")), ("audit::a,trace", Some("INFO")), ("audit", Some("LOUD"))] {
            assert!(log.change(&[("quota", Some("TRACE")), bad], false).is_err(), "{bad:?}");
        }
        log.change(&[("quota", Some("TRACE"))], true).unwrap();
        log.change(&[("thalweg", None), ("openraft", None), (ROOT, Some("WARN"))], false).unwrap();
        assert_eq!(["thalweg_broker", "openraft", "quota"].map(shown), ["WARN", "ERROR", "WARN"]);
        let expected =
            ["info,openraft=error,audit=INFO,openraft=WARN,ERROR,thalweg=DEBUG", "info,openraft=error,audit=INFO,WARN"];
        assert_eq!(*loaded.lock().unwrap(), expected);
    }
}
