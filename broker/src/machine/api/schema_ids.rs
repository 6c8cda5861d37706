//! Decides whether the records of a produced batch name schemas of their topic's subjects. It reads only ids.
//!
//! The node's copy of the registry may lag. It suffices to accept a batch, but only a copy that caught up after the batch
//! arrived can refuse an id.

use std::fmt;

use thalweg_model::mutant;
use thalweg_model::topic_config::SchemaValidation;
use thalweg_wire::records::{RecordFields, UnpackedBatch};

#[derive(Clone, Copy)]
pub struct Produced<'a> {
    pub topic: &'a str,
    pub validation: SchemaValidation,
    pub records: &'a UnpackedBatch<'a>,
}

/// What the driver has learned about the copy since the batch arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    Unchecked,
    Current,
    Unreachable,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Accept,
    Refuse {
        record_index: i32,
        message: String,
    },
    /// The driver brings the copy up to date and asks again. Only for [`Freshness::Unchecked`].
    CatchUp,
    /// The producer must send the batch again.
    Postpone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaId {
    Number(i32),
    Guid([u8; 16]),
}

/// Whether the copy has the id under the subject.
pub type Lookup<'a> = &'a dyn Fn(&str, SchemaId) -> bool;

impl Produced<'_> {
    pub fn decide(&self, freshness: Freshness, lookup: Lookup<'_>) -> Verdict {
        let Some((record_index, side, fault)) = first_fault(self, lookup) else { return Verdict::Accept };
        match (fault, freshness) {
            (Fault::Unregistered(_), Freshness::Unchecked) if !mutant!("schema-catches-up") => Verdict::CatchUp,
            (Fault::Unregistered(_), Freshness::Unreachable) if !mutant!("schema-unknown-is-retriable") => {
                Verdict::Postpone
            }
            (Fault::Unregistered(_) | Fault::NoId | Fault::BadHeader, _) => {
                let message = format!("record {record_index} of the batch: {}", side.explain(fault));
                Verdict::Refuse { record_index, message }
            }
        }
    }
}

#[derive(Clone, Copy)]
enum Fault {
    NoId,
    BadHeader,
    Unregistered(SchemaId),
}

fn first_fault(batch: &Produced<'_>, lookup: Lookup<'_>) -> Option<(i32, Side, Fault)> {
    let side = |name, header| Side { name, header, subject: [batch.topic, name].join("-"), known: Vec::new() };
    let mut keys = batch.validation.keys.then(|| side("key", "__key_schema_id"));
    let mut values = batch.validation.values.then(|| side("value", "__value_schema_id"));
    for (index, record) in (0..).zip(batch.records.fields()) {
        // A tombstone passes with any key, so that keys from before the validation can be deleted.
        let Some(value) = record.value else { continue };
        if let (Some(side), Some(key)) = (&mut keys, record.key)
            && let Err(fault) = side.check(&record, key, lookup)
        {
            return keys.map(|side| (index, side, fault));
        }
        if let Some(side) = &mut values
            && let Err(fault) = side.check(&record, value, lookup)
        {
            return values.map(|side| (index, side, fault));
        }
    }
    None
}

/// The keys or the values of one batch.
struct Side {
    name: &'static str,
    header: &'static str,
    subject: String,
    /// Ids that need no further lookup.
    known: Vec<SchemaId>,
}

impl Side {
    /// As in deserializers, the header takes precedence over the prefix.
    ///
    /// A GUID counts only in the header. Confluent's serializers write it nowhere else, and our decoders read it nowhere else.
    #[inline(always)]
    fn check(&mut self, record: &RecordFields<'_>, bytes: &[u8], lookup: Lookup<'_>) -> Result<(), Fault> {
        let id = match record.last_header(self.header) {
            None => SchemaId::number(bytes).ok_or(Fault::NoId)?,
            Some(header) => SchemaId::number(header).or_else(|| SchemaId::guid(header)).ok_or(Fault::BadHeader)?,
        };
        if self.known.contains(&id) { Ok(()) } else { self.look_up(id, lookup) }
    }

    #[cold]
    fn look_up(&mut self, id: SchemaId, lookup: Lookup<'_>) -> Result<(), Fault> {
        if !lookup(&self.subject, id) && !mutant!("schema-under-subject") {
            return Err(Fault::Unregistered(id));
        }
        self.known.truncate(KNOWN_COUNT_MAX - 1);
        self.known.push(id);
        Ok(())
    }

    fn explain(&self, fault: Fault) -> String {
        let Side { name, header, subject, .. } = self;
        match fault {
            Fault::NoId => format!(
                "the {name} has no schema id; this topic validates schemas, so serialize it with one of the subject '{subject}'"
            ),
            Fault::BadHeader => format!("the header {header} holds neither a schema id nor a GUID"),
            Fault::Unregistered(id) => format!(
                "the {name} has {id}, which is not under the subject '{subject}' in this cluster's registry; register it there"
            ),
        }
    }
}

impl SchemaId {
    #[inline]
    fn number(bytes: &[u8]) -> Option<SchemaId> {
        Some(SchemaId::Number(i32::from_be_bytes(*bytes.strip_prefix(&[0])?.first_chunk()?)))
    }

    fn guid(bytes: &[u8]) -> Option<SchemaId> {
        Some(SchemaId::Guid(*bytes.strip_prefix(&[1])?.first_chunk()?))
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(id) => write!(f, "schema id {id}"),
            SchemaId::Guid(guid) => write!(f, "schema GUID {}", uuid::Uuid::from_bytes(*guid)),
        }
    }
}

const KNOWN_COUNT_MAX: usize = 16;
