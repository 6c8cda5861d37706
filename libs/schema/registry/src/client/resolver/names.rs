//! Finds the schema that a key or value names, and refuses an id that is probably chance.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use axum::http::Method;
use serde::Deserialize;
use thalweg_schema::Schema;
use thalweg_schema::naming::{Guid, Name, Named};
use tokio::time::Instant;

use super::{CACHED_IDS_MAX, Decoded, FAILURE_LIFETIME, Resolver};
use crate::client::{Error, Result, deleted};

/// By topic and name, with the time of the answer.
pub(super) type Ids = Mutex<HashMap<(String, Name), (Result<i32>, Instant)>>;

impl Resolver {
    /// # Errors
    /// See [`Error::concerns_one_schema`].
    pub async fn by_name(&self, topic: &str, name: Name) -> Result<(i32, Arc<Schema>)> {
        let id = if let Name::Id(id) = name { id } else { self.cached_id(topic, name).await? };
        Ok((id, self.by_id(id).await?))
    }

    /// # Errors
    /// As [`Resolver::decode`].
    pub async fn decode_named(&self, topic: &str, named: Named<'_>) -> Result<Decoded> {
        match self.by_name(topic, named.name).await {
            Ok((id, schema)) => Ok(Decoded::of(id, &schema, &named.payload())),
            Err(error) if error.concerns_one_schema() => Ok(Decoded::without_schema(named.name, error.to_string())),
            Err(error) => Err(error),
        }
    }

    async fn cached_id(&self, topic: &str, name: Name) -> Result<i32> {
        let key = (topic.to_owned(), name);
        let known = self.ids.lock().unwrap_or_else(PoisonError::into_inner).get(&key).cloned();
        if let Some((id, _)) = known.filter(|(id, at)| id.is_ok() || at.elapsed() < FAILURE_LIFETIME) {
            return id;
        }
        let id = match name {
            Name::Id(id) => Ok(id),
            Name::Guid(guid) => self.id_of(guid).await,
            Name::IdInKey(id) | Name::IdInNumber(id, _) => self.require_fit(topic, name, id).await.map(|()| id),
            Name::Malformed(side) => Err(Error::Invalid(format!("the header {} names no schema", side.header()))),
        };
        if id.as_ref().err().is_none_or(Error::concerns_one_schema) {
            let mut ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
            if ids.len() >= CACHED_IDS_MAX {
                ids.clear();
            }
            ids.insert(key, (id.clone(), Instant::now()));
        }
        id
    }

    async fn id_of(&self, guid: Guid) -> Result<i32> {
        let path = ["schemas", "guids", &guid.to_string(), "ids"];
        let ids: Vec<ContextId> = match self.client.call(Method::GET, &path, &[], None).await {
            Err(Error::Refused { status: 404, .. }) => Vec::new(),
            ids => ids?,
        };
        let id = ids.iter().filter(|found| found.context == ".").map(|found| found.id).min();
        id.ok_or_else(|| Error::Invalid(format!("the registry has no schema with GUID {guid}")))
    }

    async fn require_fit(&self, topic: &str, name: Name, id: i32) -> Result<()> {
        self.by_id(id).await?;
        // More registries have this route than the one for subjects.
        let path = ["schemas", "ids", &id.to_string(), "versions"];
        let uses: Vec<Use> = match self.client.call(Method::GET, &path, deleted(true), None).await {
            Err(Error::Refused { status: 403 | 404, .. }) => Vec::new(),
            uses => uses?,
        };
        if uses.iter().any(|found| name.fits(topic, &found.subject)) || (uses.is_empty() && name == Name::IdInKey(id)) {
            return Ok(());
        }
        Err(Error::Invalid(format!(
            "the bytes may be a plain number, and schema {id} is not registered for this part of the topic's records; \
             `topic consume --decode=key,value` decodes them anyway"
        )))
    }
}

impl Decoded {
    pub fn of(id: i32, schema: &Schema, payload: &[u8]) -> Decoded {
        match schema.to_json(payload) {
            Ok(json) => Decoded::Json { id, json },
            Err(error) => Decoded::Raw { id, reason: format!("the bytes do not fit schema {id}: {error}") },
        }
    }

    /// The id is 0 if the record has none.
    pub fn without_schema(name: Name, reason: String) -> Decoded {
        Decoded::Raw { id: name.id().unwrap_or(0), reason }
    }
}

#[derive(Deserialize)]
struct ContextId {
    context: String,
    id: i32,
}

#[derive(Deserialize)]
struct Use {
    subject: String,
}
