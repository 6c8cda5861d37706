//! Authorization and audit of the quota APIs.

use std::collections::BTreeMap;

use thalweg_model::acl::ResourceType::Cluster;
use thalweg_model::audit::{Change, Changes, NONE, joined, shortened};
use thalweg_model::quota::{QuotaEntity, QuotaKey};
use thalweg_wire::messages::alter_client_quotas::{EntityData, QuotaAlteration, QuotaAlterationResult};
use thalweg_wire::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};

use super::Access;
use super::audit::Audited;
use super::guard::{Admission, Guarded, whole};
use crate::api::services::Services;
use crate::config::connections::{ADDRESS_QUOTA, ADDRESS_RATE, address_key, parse_address};
use crate::machine::image::{ConfigScope, Image};

impl Guarded for DescribeClientQuotasRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.cluster_denial(), |error_code| DescribeClientQuotasResponse {
            error_code,
            error_message: access.message(Cluster),
            entries: None,
            ..Default::default()
        })
    }
}

impl Audited for DescribeClientQuotasRequest {}

impl Guarded for AlterClientQuotasRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.cluster_denial(), |error_code| {
            let results = self.entries.drain(..).map(|entry| QuotaAlterationResult {
                error_code,
                error_message: access.message(Cluster),
                entity: entry.entity,
            });
            AlterClientQuotasResponse { entries: results.collect(), ..Default::default() }
        })
    }
}

impl Audited for AlterClientQuotasRequest {
    fn changes(&self, services: &Services) -> Changes {
        let image = services.next_image();
        self.entries.iter().filter(|_| !self.validate_only).flat_map(|entry| changes(&image, entry)).collect()
    }

    fn error_codes(response: &Self::Response) -> Vec<i16> {
        response.entries.iter().map(|entry| entry.error_code).collect()
    }
}

fn changes<'a>(image: &'a Image, entry: &'a QuotaAlteration) -> impl Iterator<Item = Change> {
    let parts = entry.entity.iter().map(|part| match &part.entity_name {
        Some(name) => format!("{} {name:.255}", part.entity_type),
        None => format!("the default {}", part.entity_type),
    });
    let entity = shortened(&joined(parts, " and ")).to_owned();
    let stored = stored(image, &entry.entity).unwrap_or_default();
    entry.ops.iter().map(move |op| {
        let before = stored.get(op.key.as_str()).map_or(NONE, String::as_str);
        let after = if op.remove { NONE.to_owned() } else { op.value.to_string() };
        Change::from(format!("{entity}: {}", op.key)).before(before).after(after)
    })
}

/// The entity's limits, by key.
fn stored(image: &Image, entity: &[EntityData]) -> Option<BTreeMap<&'static str, String>> {
    if let [only] = entity
        && only.entity_type == "ip"
    {
        let address = only.entity_name.as_deref().map(parse_address).transpose().ok()?;
        let setting = address.map_or_else(|| ADDRESS_RATE.to_owned(), address_key);
        return Some([(ADDRESS_QUOTA, image.overrides(&ConfigScope::BrokerDefault).get(&setting)?.clone())].into());
    }
    let entity = QuotaEntity::from_parts(entity.iter().map(EntityData::pair)).ok()?;
    let limit = |key: QuotaKey| Some((key.name(), image.quotas.as_ref()?.value(&entity, key)?.to_string()));
    Some(QuotaKey::ALL.into_iter().filter_map(limit).collect())
}
