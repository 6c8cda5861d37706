//! The schemas of one topic's records, at hand for code that cannot wait for the registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_admin::failure::Failure;
use thalweg_client::Record;
use thalweg_common::record_schema::{bytes_of, named};
use thalweg_model::TopicName;
use thalweg_schema::columns::{Batch, Outcome};
use thalweg_schema::naming::{Name, Side};
use thalweg_schema::{Frame, Schema};
use thalweg_schema_registry::client::{Decoded, Error, Resolver};

pub(super) struct Schemas<'a> {
    resolver: &'a Resolver,
    topic: TopicName,
    with_keys: bool,
    known: BTreeMap<Name, Found>,
}

/// A schema with its id, or the reason why the records stay raw.
type Found = Result<(i32, Arc<Schema>), String>;

impl<'a> Schemas<'a> {
    pub(super) fn new(resolver: &'a Resolver, topic: &TopicName, with_keys: bool) -> Schemas<'a> {
        Schemas { resolver, topic: topic.clone(), with_keys, known: BTreeMap::new() }
    }

    /// Whether the record needs [`Schemas::fetch`] before it is decoded.
    pub(super) fn lacks(&self, record: &Record) -> bool {
        self.names(record).iter().flatten().any(|name| !self.known.contains_key(name))
    }

    /// # Errors
    /// The registry is unavailable or refuses the login.
    pub(super) async fn fetch(&mut self, record: &Record) -> Result<(), Failure> {
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }
        for name in self.names(record).into_iter().flatten() {
            for name in [name.trusted(), name] {
                let found = match self.resolver.by_name(self.topic.as_str(), name).await {
                    Err(error) if !error.concerns_one_schema() => return Err(of_registry(error)),
                    found => found.map_err(|error| error.to_string()),
                };
                self.known.insert(name, found);
            }
        }
        Ok(())
    }

    /// Adds exactly one row. An id that gives the batch's columns is no chance.
    pub(super) fn append(
        &self,
        batch: &mut Batch,
        json_schemas: &[(i32, Arc<Schema>)],
        record: &Record,
        side: Side,
    ) -> Outcome {
        let bytes = bytes_of(record, side);
        let (Some(bytes), Some(named)) = (bytes, named(record, side)) else {
            return batch.append_plain_json(bytes, json_schemas);
        };
        let has_columns = || named.name.id().is_some_and(|id| batch.has_columns_of(id));
        match self.found(named.name) {
            Ok((id, schema)) => batch.append_frame(bytes, Frame::new(*id, &named.payload()), schema),
            Err(reason) => match self.found(named.name.trusted()) {
                Ok((id, schema)) if has_columns() => {
                    batch.append_frame(bytes, Frame::new(*id, &named.payload()), schema)
                }
                Ok(_) => batch.append_raw(None, bytes, reason),
                Err(_) => batch.append_raw(named.name.id(), bytes, reason),
            },
        }
    }

    pub(super) fn to_json(&self, record: &Record, side: Side) -> Decoded {
        let Some(named) = named(record, side) else { return Decoded::Unframed };
        match self.found(named.name) {
            Ok((id, schema)) => Decoded::of(*id, schema, &named.payload()),
            Err(reason) => Decoded::without_schema(named.name, reason.clone()),
        }
    }

    fn found(&self, name: Name) -> &Found {
        self.known.get(&name).expect("a record's schemas are fetched first")
    }

    fn names(&self, record: &Record) -> [Option<Name>; 2] {
        [self.with_keys.then_some(Side::Key), Some(Side::Value)].map(|side| Some(named(record, side?)?.name))
    }
}

/// A registry that is overloaded or cannot reach its store is unavailable, which `--follow` waits out.
pub(super) fn of_registry(error: Error) -> Failure {
    let is_outage = matches!(error, Error::Refused { status: 408 | 429 | 500, .. });
    let failure = Failure::from(error);
    if is_outage { Failure::no_cluster(failure.message()) } else { failure }
}

/// Bytes that only look framed can name any number of ids.
const KNOWN_MAX: usize = 1_000;
