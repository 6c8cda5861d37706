//! Checks changes of a group's configuration. The group need not exist.

use thalweg_model::ErrorCode;
use thalweg_proto::v1::config_change::Op;
use thalweg_proto::{LEVEL_OF_ASSIGNMENT, v1};

use crate::api::admin_calls::Refusal;
use crate::api::services::Services;
use crate::machine::group_config::GroupConfig;

/// Also trims the values, as Kafka does.
pub(super) fn check(services: &Services, resource: &mut v1::ConfigResource) -> Result<(), Refusal> {
    let image = services.image();
    if image.level() < LEVEL_OF_ASSIGNMENT {
        let message = "group configurations need a newer thalweg.version; run: thalweg cluster upgrade finalize";
        return Err((ErrorCode::InvalidRequest, message.to_owned()));
    }
    check_name(&resource.name)?;
    let invalid = |message| (ErrorCode::InvalidConfig, message);
    let config = GroupConfig::new(&image, &services.config.properties, services.node_id(), &resource.name);
    let kept = image.group_configs.get(&resource.name).filter(|_| !resource.replace_all);
    let mut own = kept.map(|own| own.as_ref().clone()).unwrap_or_default();
    for change in &mut resource.changes {
        if matches!(change.op(), Op::Append | Op::Subtract) {
            return Err(invalid(format!("{} is not a list; only lists take APPEND and SUBTRACT", change.key)));
        }
        change.value = change.value.as_deref().map(|value| value.trim().to_owned());
        config.check_value(&change.key, change.value.as_deref()).map_err(invalid)?;
        match &change.value {
            Some(value) => own.insert(change.key.clone(), value.clone()),
            None => own.remove(&change.key),
        };
    }
    config.check_combination(&own).map_err(invalid)
}

pub(super) fn check_name(group_id: &str) -> Result<(), Refusal> {
    if group_id.is_empty() {
        return Err((
            ErrorCode::InvalidRequest,
            "name a group; the defaults of all groups are broker properties".to_owned(),
        ));
    }
    Ok(())
}
