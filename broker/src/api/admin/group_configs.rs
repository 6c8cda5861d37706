//! Checks changes of a group's configuration. The group need not exist.

use thalweg_model::limits::{STRING_BYTES_MAX, prefix};
use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1;
use thalweg_proto::v1::config_change::Op;

use crate::api::services::Services;
use crate::config::kafka_keys::is_needless_group_key;
use crate::machine::api::group_config::GroupConfig;
use crate::machine::image::Image;

/// Also trims the values, as Kafka does.
pub(super) fn check(services: &Services, resource: &mut v1::ConfigResource) -> Result<(), Refusal> {
    let image = services.image();
    check_name(&resource.name)?;
    if let Some(name) = overlong_name(&image, &resource.name) {
        resource.name = name.to_owned();
    }
    let invalid = |message| Refusal::new(ErrorCode::InvalidConfig, message);
    let config = GroupConfig::new(&image, &services.config.properties, services.node_id(), &resource.name);
    let kept = image.group_configs.get(&resource.name).filter(|_| !resource.replace_all);
    let mut own = kept.map(|own| own.as_ref().clone()).unwrap_or_default();
    for change in resource.changes.iter_mut().filter(|change| !is_needless_group_key(&change.key)) {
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

/// The group that ListConfigResources shows as `shown`, if an earlier release stored its configuration under a name that is too
/// long for a request. Without this, that configuration could not be deleted.
fn overlong_name<'a>(image: &'a Image, shown: &str) -> Option<&'a str> {
    // A shortened name ends before a character of up to four bytes.
    if shown.len() + 4 <= STRING_BYTES_MAX {
        return None;
    }
    let (name, _) = image.group_configs.range(shown.to_owned()..).next()?;
    (prefix(name, STRING_BYTES_MAX) == shown).then_some(name.as_str())
}

pub(super) fn check_name(group_id: &str) -> Result<(), Refusal> {
    if group_id.is_empty() {
        return Err(Refusal::new(
            ErrorCode::InvalidRequest,
            "name a group; the defaults of all groups are broker properties",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::config_record::Resource;

    use super::*;
    use crate::api::testing;
    use crate::machine::image::ImageBuilder;

    #[test]
    fn a_name_that_is_too_long_for_a_request_is_found_as_it_is_shown() {
        let (name, mut records) = ("é".repeat(20_000), Vec::new());
        testing::set_config(&mut records, Resource::Group, &name, "consumer.assignor", "range");
        let image = testing::changed(ImageBuilder::default(), records);
        assert_eq!(overlong_name(&image, prefix(&name, STRING_BYTES_MAX)), Some(name.as_str()));
        assert_eq!(overlong_name(&image, prefix(&name, STRING_BYTES_MAX - 2)), None);
    }
}
