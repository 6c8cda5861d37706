//! The node's copy of the registry, and the decisions on it. Everything here is pure.

mod batch;
mod catalog;
mod deletion;
pub(super) mod entries;
pub(super) mod following;
mod registration;
mod settings;
mod visibility;

use thalweg_proto::v1::SchemaEntry;

pub(super) use self::batch::Batch;
pub(super) use self::catalog::{Catalog, Content, Digest, Key, Sources, Versioned};
pub(super) use self::deletion::Deletion;
pub(super) use self::registration::{Comparison, Direction, Registration, Wanted};
pub(super) use self::settings::{Configuration, Level, Mode, Setting, Settings};
use super::error::Result;

pub(super) enum Write {
    Register(Registration),
    Delete(Deletion),
    Configure(Configuration),
}

pub(super) enum Decision {
    Ready(Plan),
    /// A registration must pass these comparisons first.
    Compare(Vec<Comparison>),
    /// A reference of a registration names another schema now.
    ParseAgain,
}

pub(super) struct Plan {
    /// Empty if the registry is already as requested.
    pub entries: Vec<SchemaEntry>,
    pub outcome: Outcome,
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Of a registered schema.
    pub id: Option<i32>,
    /// Registered or deleted.
    pub versions: Vec<i32>,
    /// The subject's or the registry's own settings before a configuration.
    pub previous: Settings,
}

impl Write {
    /// A new id must be greater than `last_id`.
    pub(super) fn decide(&self, catalog: &Catalog, last_id: i32) -> Result<Decision> {
        match self {
            Write::Register(registration) => registration.decide(catalog, last_id),
            Write::Delete(deletion) => deletion.decide(catalog).map(Decision::Ready),
            Write::Configure(configuration) => configuration.decide(catalog).map(Decision::Ready),
        }
    }

    /// Empty for the whole registry.
    pub(super) fn subject(&self) -> &str {
        match self {
            Write::Register(registration) => &registration.subject,
            Write::Delete(deletion) => &deletion.subject,
            Write::Configure(configuration) => &configuration.subject,
        }
    }

    /// For the audit log.
    pub(super) fn action(&self) -> String {
        match self {
            Write::Register(registration) if registration.wanted.id.is_some() => "import".to_owned(),
            Write::Register(_) => "register".to_owned(),
            Write::Delete(deletion) if deletion.is_permanent => "delete permanently".to_owned(),
            Write::Delete(_) => "delete".to_owned(),
            Write::Configure(configuration) => configuration.setting.to_string(),
        }
    }
}
