//! Compatibility levels and modes, and changes to them.

use std::fmt;
use std::ops::Bound;

use super::{Catalog, Direction, Outcome, Plan, entries};
use crate::server::error::{Error, Result};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::server) struct Settings {
    pub level: Option<Level>,
    pub mode: Option<Mode>,
    pub normalize: Option<bool>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::server) enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl Level {
    pub(crate) const ALL: [Level; 7] = [
        Level::None,
        Level::Backward,
        Level::BackwardTransitive,
        Level::Forward,
        Level::ForwardTransitive,
        Level::Full,
        Level::FullTransitive,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Level::None => "NONE",
            Level::Backward => "BACKWARD",
            Level::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Level::Forward => "FORWARD",
            Level::ForwardTransitive => "FORWARD_TRANSITIVE",
            Level::Full => "FULL",
            Level::FullTransitive => "FULL_TRANSITIVE",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Level> {
        Level::ALL.into_iter().find(|level| level.name().eq_ignore_ascii_case(name))
    }

    pub(super) fn directions(self) -> &'static [Direction] {
        match self {
            Level::None => &[],
            Level::Backward | Level::BackwardTransitive => &[Direction::Backward],
            Level::Forward | Level::ForwardTransitive => &[Direction::Forward],
            Level::Full | Level::FullTransitive => &[Direction::Backward, Direction::Forward],
        }
    }

    pub(super) fn is_transitive(self) -> bool {
        matches!(self, Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::server) enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// As the registry's mode, it also holds for subjects with a mode of their own.
    ReadOnlyOverride,
    Import,
}

impl Mode {
    pub(crate) const ALL: [Mode; 4] = [Mode::ReadWrite, Mode::ReadOnly, Mode::ReadOnlyOverride, Mode::Import];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Mode::ReadWrite => "READWRITE",
            Mode::ReadOnly => "READONLY",
            Mode::ReadOnlyOverride => "READONLY_OVERRIDE",
            Mode::Import => "IMPORT",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Mode> {
        Mode::ALL.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name))
    }
}

impl Catalog {
    pub(super) fn require_writable(&self, subject: &str) -> Result<Mode> {
        match self.mode(subject) {
            mode @ (Mode::ReadOnly | Mode::ReadOnlyOverride) => Err(Error::not_permitted(format!(
                "{} is in read-only mode ({}). Set the mode READWRITE first.",
                scope(subject),
                mode.name()
            ))),
            mode => Ok(mode),
        }
    }
}

pub(in crate::server) struct Configuration {
    /// Empty for the whole registry.
    pub subject: String,
    pub setting: Setting,
}

#[derive(Clone, Copy)]
pub(in crate::server) enum Setting {
    /// `None` keeps the present value.
    Config {
        level: Option<Level>,
        normalize: Option<bool>,
    },
    NoConfig,
    Mode {
        mode: Mode,
        is_forced: bool,
    },
    NoMode,
}

impl Configuration {
    /// Yields an entry even if nothing changes, so that the coordinators confirm that the copy was current.
    pub(super) fn decide(&self, catalog: &Catalog) -> Result<Plan> {
        let subject = self.subject.as_str();
        let previous = catalog.own_settings(subject);
        if matches!(self.setting, Setting::Config { .. } | Setting::NoConfig) {
            catalog.require_writable(subject)?;
        }
        let next = match self.setting {
            Setting::Config { level, normalize } => {
                Settings { level: level.or(previous.level), normalize: normalize.or(previous.normalize), ..previous }
            }
            Setting::NoConfig => Settings { level: None, normalize: None, ..previous },
            Setting::Mode { mode: Mode::Import, is_forced: false }
                if catalog.mode(subject) != Mode::Import && has_schemas(catalog, subject) =>
            {
                let message = format!("{} has schemas already. Add force=true to import beside them.", scope(subject));
                return Err(Error::not_permitted(message));
            }
            Setting::Mode { mode, .. } => Settings { mode: Some(mode), ..previous },
            Setting::NoMode => Settings { mode: None, ..previous },
        };
        if matches!(self.setting, Setting::NoConfig | Setting::NoMode) && next == previous && !subject.is_empty() {
            return Err(Error::no_subject(subject));
        }
        Ok(Plan {
            entries: vec![entries::settings(subject, next)],
            outcome: Outcome { previous, ..Outcome::default() },
        })
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (level, mode) = (self.level.map_or("default", Level::name), self.mode.map_or("default", Mode::name));
        let normalize = self.normalize.map_or_else(|| "default".to_owned(), |normalize| normalize.to_string());
        write!(formatter, "compatibility={level} normalize={normalize} mode={mode}")
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Setting::Config { level, normalize } => {
                let level = level.map(|level| format!(" compatibility={}", level.name())).unwrap_or_default();
                let normalize = normalize.map(|normalize| format!(" normalize={normalize}")).unwrap_or_default();
                write!(formatter, "set{level}{normalize}")
            }
            Setting::NoConfig => formatter.write_str("reset config"),
            Setting::Mode { mode, .. } => write!(formatter, "set mode={}", mode.name()),
            Setting::NoMode => formatter.write_str("reset mode"),
        }
    }
}

fn has_schemas(catalog: &Catalog, subject: &str) -> bool {
    if subject.is_empty() {
        catalog.subjects(Bound::Unbounded).flat_map(|(_, versions)| versions).any(|found| !found.is_deleted)
    } else {
        catalog.live_versions(subject).next().is_some()
    }
}

fn scope(subject: &str) -> String {
    if subject.is_empty() { "The registry".to_owned() } else { format!("Subject '{subject}'") }
}
