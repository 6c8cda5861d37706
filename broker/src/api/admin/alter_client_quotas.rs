//! AlterClientQuotas (key 49, versions 0-1). An invalid entry gets error 42 and changes nothing; the others are applied together,
//! those of addresses in a second step.
//!
//! Kafka's quota on topic creation is accepted with a warning, and neither stored nor enforced.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::quota::{QuotaEntity, QuotaKey};
use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1;
use thalweg_proto::v1::alter_security_request::Change;
use thalweg_wire::messages::alter_client_quotas::{EntityData, QuotaAlteration, QuotaAlterationResult};
use thalweg_wire::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use super::address_quotas::{self, IP};
use super::security_calls::call;
use crate::api::request::RequestContext;
use crate::api::services::Services;

/// What one entry changes.
#[derive(Default)]
struct Changes {
    quotas: Vec<v1::QuotaRecord>,
    of_address: Option<v1::ConfigChange>,
}

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let mut entries = BTreeMap::new();
    for entry in &request.entries {
        let mut parts: Vec<_> = entry.entity.iter().map(EntityData::pair).collect();
        parts.sort_unstable();
        let changes = if entries.contains_key(&parts) {
            Err("the request names this entity twice".to_owned())
        } else {
            changes_of(entry)
        };
        entries.insert(parts, changes);
    }
    let quotas = entries.values().flatten().flat_map(|changes| changes.quotas.clone()).collect();
    let of_addresses = entries.values().flatten().filter_map(|changes| changes.of_address.clone()).collect();
    let refusal = store(services, quotas, request.validate_only).await.err();
    let address_refusal = address_quotas::store(services, of_addresses, request.validate_only).await.err();
    let mut ops = request.entries.iter().flat_map(|entry| &entry.ops);
    if let Some(op) = ops.find(|op| !op.remove && op.key == MUTATION_RATE)
        && !request.validate_only
    {
        tracing::warn!(
            key = op.key,
            reason = "this quota is neither stored nor enforced",
            "this setting has no effect"
        );
    }
    let results = entries.into_iter().map(|(parts, changes)| {
        let refusal = if matches!(parts[..], [(IP, _)]) { &address_refusal } else { &refusal };
        let invalid = changes.err().map(|message| Refusal::new(ErrorCode::InvalidRequest, message));
        let (code, error_message) =
            invalid.or_else(|| refusal.clone()).map(|refusal| (refusal.code, refusal.message)).unzip();
        let entity = parts.into_iter().map(EntityData::new).collect();
        QuotaAlterationResult { error_code: code.unwrap_or(ErrorCode::None).code(), error_message, entity }
    });
    AlterClientQuotasResponse { entries: results.collect(), ..Default::default() }
}

fn changes_of(entry: &QuotaAlteration) -> Result<Changes, String> {
    let mut changes = Changes::default();
    match &entry.entity[..] {
        [only] if only.entity_type == IP => {
            changes.of_address = address_quotas::change(only.entity_name.as_deref(), &entry.ops)?;
        }
        _ => changes.quotas = records(entry)?,
    }
    Ok(changes)
}

fn records(entry: &QuotaAlteration) -> Result<Vec<v1::QuotaRecord>, String> {
    let entity = QuotaEntity::from_parts(entry.entity.iter().map(EntityData::pair))?;
    entity.check()?;
    let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
    for op in &entry.ops {
        match QuotaKey::from_name(&op.key) {
            _ if !seen.insert(&op.key) => return Err(format!("the entry names {:.64} twice", op.key)),
            // Tools remove all of Kafka's keys to clear an entity.
            key if op.remove => records.extend(key.map(|key| v1::QuotaRecord::new(&entity, key, None))),
            Some(key) => {
                key.check(op.value)?;
                records.push(v1::QuotaRecord::new(&entity, key, Some(op.value)));
            }
            None if op.key == MUTATION_RATE && op.value > 0.0 => {}
            None => {
                let supported = QuotaKey::ALL.map(QuotaKey::name).join(", ");
                return Err(format!("the quota '{:.64}' is not supported; use one of {supported}", op.key));
            }
        }
    }
    Ok(records)
}

async fn store(services: &Services, quotas: Vec<v1::QuotaRecord>, validate_only: bool) -> Result<(), Refusal> {
    let count = quotas.len();
    if !validate_only && count > 0 {
        call(services, Change::AlterQuotas(v1::AlterQuotas { quotas }), count).await?;
    }
    Ok(())
}

const MUTATION_RATE: &str = "controller_mutation_rate";
