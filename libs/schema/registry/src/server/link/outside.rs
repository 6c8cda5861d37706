//! Reads a registry by its URL. That takes requests for each subject and version, so a probe for the next id fills the pauses.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::index::Index;
use crate::client::import::snapshot::{self, is_set};
use crate::client::{Client, Definition, Error, Result};
use crate::server::state::Content;

pub(super) struct Outside {
    client: Client,
    /// The greatest id that the registry has shown.
    last_id: i32,
    due_at: Instant,
}

/// The source as it was read.
#[derive(Default)]
pub(super) struct Reading {
    pub index: Index,
    pub definitions: BTreeMap<i32, Definition>,
    /// What it has and the index lacks.
    pub omissions: Vec<String>,
}

impl Outside {
    pub(super) fn new(client: Client) -> Outside {
        Outside { client, last_id: 0, due_at: Instant::now() }
    }

    /// `None` if the last reading is recent, and the next id is still unused.
    pub(super) async fn read(&mut self, must_be_fresh: bool) -> Result<Option<Reading>> {
        // It has no retries, so a wrong address fails at once.
        let next_id = self.last_id.saturating_add(1);
        match self.client.schema(next_id).await {
            Ok(_) if next_id > self.last_id => self.last_id = next_id,
            Err(error) if !matches!(error, Error::Refused { status: 403 | 404 | 422 | 429, .. }) => return Err(error),
            _ if !must_be_fresh && Instant::now() < self.due_at => return Ok(None),
            _ => {}
        }
        let mut source = snapshot::read(&self.client, &Default::default()).await?;
        let scopes = source.scopes();
        let configs = snapshot::settings(&self.client, "config", &scopes, &mut source.omissions).await?;
        let request_count = 3 * scopes.len() + source.versions.len();
        self.due_at = Instant::now() + Duration::from_secs((request_count as u64 / REQUESTS_PER_SECOND).clamp(5, 600));
        self.last_id = source.schemas.keys().copied().fold(self.last_id, i32::max);

        let mut index = Index { last_id: self.last_id, ..Index::default() };
        let mut omissions: Vec<String> = source.omissions.into_iter().map(|omission| omission.message).collect();
        for (key, stored) in source.versions {
            index.versions.entry(key.subject).or_default().push((key.version, stored.id, stored.is_deleted));
        }
        for (id, definition) in &source.schemas {
            let derived = || Content::guid_of(&definition.text, &definition.references);
            index.guids.insert(*id, source.guids.get(id).copied().unwrap_or_else(derived).to_string());
        }
        for (scope, config) in configs {
            for name in UNSUPPORTED.into_iter().filter(|name| is_set(&config[*name])) {
                omissions.push(format!("the setting {name} of {}", scope.as_deref().unwrap_or("the registry")));
            }
            let level = config["compatibilityLevel"].as_str().map(str::to_owned);
            index.settings.insert(scope.unwrap_or_default(), (level, config["normalize"].as_bool()));
        }
        Ok(Some(Reading { index, definitions: source.schemas, omissions }))
    }
}

/// On average, while the source gets no new schema.
const REQUESTS_PER_SECOND: u64 = 10;
/// Applications would notice their absence.
const UNSUPPORTED: [&str; 4] = ["alias", "compatibilityGroup", "defaultRuleSet", "overrideRuleSet"];
