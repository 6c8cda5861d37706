//! Kafka's quotas on `ip` entities (KIP-612), which are stored as settings of all brokers.

use thalweg_model::Refusal;
use thalweg_proto::v1;
use thalweg_proto::v1::config_change::Op;
use thalweg_wire::messages::alter_client_quotas::{EntityData, OpData};
use thalweg_wire::messages::describe_client_quotas::{EntryData, ValueData};

use crate::api::admin_calls;
use crate::api::config_resource::KIND_BROKER;
use crate::api::services::Services;
use crate::config::connections::{ADDRESS_QUOTA as KEY, ADDRESS_RATE, address_in, address_key, parse_address};
use crate::machine::image::{ConfigScope, Image};

/// Without an `address`, changes the default.
pub(super) fn change(address: Option<&str>, ops: &[OpData]) -> Result<Option<v1::ConfigChange>, String> {
    let key = address.map(parse_address).transpose()?.map_or(ADDRESS_RATE.to_owned(), address_key);
    let is_valid = |value: f64| (1.0..=f64::from(i32::MAX)).contains(&value) && value.fract() == 0.0;
    let (op, value) = match ops {
        [] => return Ok(None),
        [op] if op.key == KEY && op.remove => (Op::Delete, None),
        [op] if op.key == KEY && is_valid(op.value) => (Op::Set, Some(op.value.to_string())),
        _ => return Err(format!("an ip takes only {KEY}, a whole number from 1 to {}", i32::MAX)),
    };
    Ok(Some(v1::ConfigChange { key, op: op.into(), value }))
}

/// Makes all changes or none.
pub(super) async fn store(
    services: &Services,
    changes: Vec<v1::ConfigChange>,
    validate_only: bool,
) -> Result<(), Refusal> {
    if changes.is_empty() {
        return Ok(());
    }
    let resources = vec![v1::ConfigResource { kind: KIND_BROKER.into(), changes, ..Default::default() }];
    let altered = admin_calls::alter_configs(
        services,
        v1::AlterConfigsRequest { resources, validate_only, ..Default::default() },
    )
    .await?;
    altered.iter().try_for_each(|resource| admin_calls::refused(resource.error.as_ref()))
}

pub(super) fn entries(image: &Image) -> impl Iterator<Item = EntryData> {
    image.overrides(&ConfigScope::BrokerDefault).iter().filter_map(|(key, value)| {
        let address = if key == ADDRESS_RATE { None } else { Some(address_in(key)?) };
        let values = vec![ValueData { key: KEY.to_owned(), value: value.parse().ok()? }];
        Some(EntryData { entity: vec![EntityData::new((IP, address))], values })
    })
}

pub(super) const IP: &str = "ip";
