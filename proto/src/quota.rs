//! Conversions of stored quotas.

use thalweg_model::quota::{EntityName, QuotaEntity, QuotaKey};

use crate::v1;

impl v1::QuotaRecord {
    /// `entity` must have passed [`QuotaEntity::check`], because the empty name stands for the default.
    pub fn new(entity: &QuotaEntity, key: QuotaKey, value: Option<f64>) -> v1::QuotaRecord {
        let stored = |name: &EntityName| name.name().unwrap_or_default().to_owned();
        let (user, client_id) = (entity.user.as_ref().map(stored), entity.client_id.as_ref().map(stored));
        v1::QuotaRecord { user, client_id, key: key.name().to_owned(), value }
    }

    pub fn entity(&self) -> QuotaEntity {
        let name =
            |stored: &str| if stored.is_empty() { EntityName::Default } else { EntityName::Named(stored.to_owned()) };
        QuotaEntity { user: self.user.as_deref().map(name), client_id: self.client_id.as_deref().map(name) }
    }
}
