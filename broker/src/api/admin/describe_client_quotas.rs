//! DescribeClientQuotas (key 48, versions 0-1).

use thalweg_model::quota::QuotaEntity;
use thalweg_model::{ErrorCode, Refusal};
use thalweg_wire::messages::alter_client_quotas::EntityData;
use thalweg_wire::messages::describe_client_quotas::{ComponentData, EntryData, ValueData};
use thalweg_wire::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use super::address_quotas::{self, IP};
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::config::connections::parse_address;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    mut request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    if let Err(Refusal { code, message }) = check(&request.components) {
        return DescribeClientQuotasResponse {
            error_code: code.code(),
            error_message: Some(message),
            entries: None,
            ..Default::default()
        };
    }
    for component in request.components.iter_mut().filter(|component| component.entity_type == IP) {
        if let Some(Ok(address)) = component.r#match.as_deref().map(parse_address) {
            component.r#match = Some(address.to_canonical().to_string());
        }
    }
    let image = services.next_image();
    let table = image.quotas.clone().unwrap_or_default();
    let entries = table.entries().map(|(entity, values)| EntryData {
        entity: entity.parts().map(EntityData::new).collect(),
        values: values.iter().map(|(key, value)| ValueData { key: key.name().to_owned(), value: *value }).collect(),
    });
    let entries = entries.chain(address_quotas::entries(&image)).filter(|entry| matches(&request, &entry.entity));
    DescribeClientQuotasResponse { entries: Some(entries.collect()), ..Default::default() }
}

fn check(components: &[ComponentData]) -> Result<(), Refusal> {
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    for (index, component) in components.iter().enumerate() {
        let entity_type = component.entity_type.as_str();
        if entity_type.is_empty() || components[..index].iter().any(|earlier| earlier.entity_type == entity_type) {
            return invalid("each component of the filter needs an entity type of its own");
        }
        if ![QuotaEntity::USER, QuotaEntity::CLIENT_ID, IP].contains(&entity_type) {
            let message = format!("unknown entity type '{entity_type:.64}'; use user, client-id or ip");
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        if !matches!((component.match_type, &component.r#match), (EXACT, Some(_)) | (DEFAULT | ANY, None)) {
            return invalid("a component has match type 0 with a name, or 1 or 2 without one");
        }
        if entity_type == IP && components.len() > 1 {
            return invalid("a filter cannot combine ip with other entity types");
        }
    }
    Ok(())
}

fn matches(filter: &DescribeClientQuotasRequest, entity: &[EntityData]) -> bool {
    let is_met = |component: &ComponentData| {
        let part = entity.iter().map(EntityData::pair).find(|(entity_type, _)| *entity_type == component.entity_type);
        part.is_some_and(|(_, name)| component.match_type == ANY || name == component.r#match.as_deref())
    };
    filter.components.iter().all(is_met) && (!filter.strict || entity.len() == filter.components.len())
}

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;
