//! The schemas of one partition's records, at hand for code that cannot wait for the registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_admin::failure::Failure;
use thalweg_client::Record;
use thalweg_schema::{Frame, Schema};
use thalweg_schema_registry::client::{Decoded, Resolver};

pub struct Schemas<'a> {
    resolver: &'a Resolver,
    with_keys: bool,
    /// An error is the reason why records with that id stay raw.
    known: BTreeMap<i32, Result<Arc<Schema>, String>>,
}

impl<'a> Schemas<'a> {
    pub fn new(resolver: &'a Resolver, with_keys: bool) -> Schemas<'a> {
        Schemas { resolver, with_keys, known: BTreeMap::new() }
    }

    /// Whether the record needs [`Schemas::fetch`] before it is decoded.
    pub fn lacks(&self, record: &Record) -> bool {
        self.ids(record).iter().flatten().any(|id| !self.known.contains_key(id))
    }

    /// # Errors
    /// The registry is unavailable or refuses the login.
    pub async fn fetch(&mut self, record: &Record) -> Result<(), Failure> {
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }
        for id in self.ids(record).into_iter().flatten() {
            let schema = match self.resolver.by_id(id).await {
                Err(error) if !error.concerns_one_schema() => return Err(error.into()),
                schema => schema.map_err(|error| error.to_string()),
            };
            self.known.insert(id, schema);
        }
        Ok(())
    }

    pub fn by_id(&self, id: i32) -> Result<&Schema, &str> {
        self.known.get(&id).expect("a record's schemas are fetched first").as_deref().map_err(String::as_str)
    }

    pub fn to_json(&self, bytes: Option<&[u8]>) -> Decoded {
        let Some(Frame { id, payload, .. }) = bytes.and_then(Frame::parse) else { return Decoded::Unframed };
        match self.by_id(id).map(|schema| schema.to_json(payload)) {
            Ok(Ok(json)) => Decoded::Json { id, json },
            Ok(Err(error)) => Decoded::Raw { id, reason: format!("the bytes do not fit schema {id}: {error}") },
            Err(reason) => Decoded::Raw { id, reason: reason.to_owned() },
        }
    }

    fn ids(&self, record: &Record) -> [Option<i32>; 2] {
        let key = record.key.as_deref().filter(|_| self.with_keys);
        [key, record.value.as_deref()].map(|bytes| Some(Frame::parse(bytes?)?.id))
    }
}

/// Bytes that only look framed can name any number of ids.
const KNOWN_MAX: usize = 1_000;
