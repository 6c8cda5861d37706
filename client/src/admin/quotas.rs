//! Client quotas.

use std::collections::BTreeMap;

use thalweg_model::quota::{QuotaEntity, QuotaKey};
use thalweg_wire::messages::alter_client_quotas::{EntityData, OpData, QuotaAlteration};
use thalweg_wire::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::{Admin, missing};
use crate::error::{ClientError, Result};

impl Admin {
    /// All quotas. Apache Kafka's quotas on addresses and on controller mutations are left out.
    ///
    /// # Errors
    /// The caller lacks DescribeConfigs on the cluster (31).
    pub async fn quotas(&self) -> Result<BTreeMap<QuotaEntity, BTreeMap<QuotaKey, f64>>> {
        let response = self.client.call_controller(&DescribeClientQuotasRequest::default(), self.timeout()).await?;
        ClientError::check(response.error_code, || "quotas".to_owned(), response.error_message)?;
        let quotas = response.entries.into_iter().flatten().filter_map(|entry| {
            let entity = QuotaEntity::from_parts(entry.entity.iter().map(EntityData::pair)).ok()?;
            let values = entry.values.iter().filter_map(|one| Some((QuotaKey::from_name(&one.key)?, one.value)));
            Some((entity, values.collect()))
        });
        Ok(quotas.collect())
    }

    /// Sets the keys that have a value and removes those with `None`. Other keys stay as they are.
    ///
    /// # Errors
    /// The entity or a value is invalid (42), or the caller lacks AlterConfigs on the cluster (31). Then nothing changes.
    pub async fn alter_quota(&self, entity: &QuotaEntity, changes: &[(QuotaKey, Option<f64>)]) -> Result<()> {
        let ops = changes.iter().map(|(key, value)| OpData {
            key: key.name().to_owned(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        });
        let entry = QuotaAlteration { entity: entity.parts().map(EntityData::new).collect(), ops: ops.collect() };
        let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: false };
        let mut response = self.change(&request, |response| Some(response.entries.first()?.error_code)).await?;
        let result = response.entries.pop().ok_or_else(|| missing("AlterClientQuotas", &entity.to_string()))?;
        ClientError::check(result.error_code, || format!("the quota of {entity}"), result.error_message)
    }
}
