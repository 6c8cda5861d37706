//! Conversions to and from the stored form.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use thalweg_proto::v1::schema_entry::Kind;
use thalweg_proto::v1::{
    SchemaEntry, SchemaFormat, SchemaRecord, SchemaReference, SchemaSettingsRecord, SchemaVersionRecord,
};
use thalweg_schema::Format;
use thalweg_schema::naming::Guid;

use super::{Content, Digest, Level, Mode, Settings, Versioned};
use crate::client::Reference;

impl Content {
    pub(crate) fn new(
        format: Format,
        text: impl Into<Box<str>>,
        references: Vec<Reference>,
        digest: Digest,
    ) -> Content {
        let text = text.into();
        let guid = Content::guid_of(&text, &references);
        Content { format, text, references: references.into(), digest, guid, derived_guid: guid }
    }

    pub(crate) fn with_guid(&self, guid: Guid) -> Content {
        Content { guid, ..self.clone() }
    }

    /// As in Confluent's registry for a schema without metadata or rules. Records carry it, so this must never change.
    pub(crate) fn guid_of(text: &str, references: &[Reference]) -> Guid {
        let mut bytes = text.as_bytes().to_vec();
        for Reference { name, subject, version } in references {
            bytes.extend(name.bytes().chain(subject.bytes()).chain(version.to_be_bytes()));
        }
        Guid(<md5::Md5 as md5::Digest>::digest(&bytes).into())
    }

    /// Of the text and the names in the references.
    pub(crate) fn bytes(&self) -> usize {
        self.text.len() + self.references.iter().map(|one| one.name.len() + one.subject.len()).sum::<usize>()
    }

    /// The digest is stored, so this function must never change. The order of the references does not count.
    pub(crate) fn digest_of(format: Format, references: &[Reference], identity: &[u8]) -> Digest {
        let mut hasher = Sha256::new();
        let mut add = |bytes: &[u8]| {
            hasher.update((bytes.len() as u64).to_be_bytes());
            hasher.update(bytes);
        };
        add(format.name().as_bytes());
        add(identity);
        let mut references: Vec<&Reference> = references.iter().collect();
        references.sort_by_key(|&reference| (&reference.name, &reference.subject, reference.version));
        for reference in references {
            add(reference.name.as_bytes());
            add(reference.subject.as_bytes());
            add(&reference.version.to_be_bytes());
        }
        hasher.finalize().into()
    }

    pub(super) fn from_record(record: &SchemaRecord) -> Content {
        let reference = |stored: &SchemaReference| Reference::new(&stored.name, &stored.subject, stored.version);
        let format = match record.format() {
            SchemaFormat::Avro => Format::Avro,
            SchemaFormat::Protobuf => Format::Protobuf,
            SchemaFormat::Json => Format::Json,
        };
        let references = record.references.iter().map(reference).collect();
        let digest = record.digest[..].try_into().unwrap_or_default();
        let content = Content::new(format, String::from_utf8_lossy(&record.text), references, digest);
        Content { guid: record.guid[..].try_into().map_or(content.guid, Guid), ..content }
    }
}

impl Settings {
    pub(super) fn from_record(record: &SchemaSettingsRecord) -> Settings {
        Settings {
            level: Level::named(&record.compatibility),
            mode: Mode::named(&record.mode),
            normalize: record.normalize,
        }
    }
}

pub(super) fn schema(id: i32, content: &Content) -> SchemaEntry {
    let format = match content.format {
        Format::Protobuf => SchemaFormat::Protobuf,
        Format::Json => SchemaFormat::Json,
        _ => SchemaFormat::Avro,
    };
    let references = content.references.iter().cloned();
    let record = SchemaRecord {
        id,
        format: format.into(),
        text: Bytes::copy_from_slice(content.text.as_bytes()),
        references: references
            .map(|Reference { name, subject, version }| SchemaReference { name, subject, version })
            .collect(),
        digest: Bytes::copy_from_slice(&content.digest),
        guid: if content.guid == content.derived_guid { Bytes::new() } else { Bytes::copy_from_slice(&content.guid.0) },
    };
    SchemaEntry { kind: Some(Kind::Schema(record)), is_removed: false }
}

pub(super) fn removed_schema(id: i32) -> SchemaEntry {
    SchemaEntry { kind: Some(Kind::Schema(SchemaRecord { id, ..Default::default() })), is_removed: true }
}

pub(in crate::server) fn version(subject: &str, Versioned { version, id, is_deleted }: Versioned) -> SchemaEntry {
    let record = SchemaVersionRecord { subject: subject.to_owned(), version, id, is_soft_deleted: is_deleted };
    SchemaEntry { kind: Some(Kind::Version(record)), is_removed: false }
}

/// Removes the entry if nothing is set.
pub(in crate::server) fn settings(subject: &str, settings: Settings) -> SchemaEntry {
    let record = SchemaSettingsRecord {
        subject: subject.to_owned(),
        compatibility: settings.level.map(Level::name).unwrap_or_default().to_owned(),
        mode: settings.mode.map(Mode::name).unwrap_or_default().to_owned(),
        normalize: settings.normalize,
    };
    SchemaEntry { kind: Some(Kind::Settings(record)), is_removed: settings == Settings::default() }
}
