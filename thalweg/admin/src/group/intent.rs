//! The kind that a group id is configured for. Commands check it before they create the group, because a share group and a group
//! with committed offsets cannot be converted into each other.

use thalweg_client::ErrorCode;
use thalweg_client::admin::{Admin, ConfigResource, ConfigSource};
use thalweg_common::text::shell_word;

use crate::failure::Failure;

/// The first key of each kind that is set on the group itself.
#[derive(Default)]
pub struct Intent {
    pub share_key: Option<String>,
    pub consumer_key: Option<String>,
}

impl Intent {
    /// Empty if the cluster has no group configurations, or the user may not read them.
    pub async fn read(admin: &Admin, group: &str) -> Result<Intent, Failure> {
        let entries = match admin.describe_configs(&ConfigResource::Group(group.to_owned())).await {
            Err(error) if !error.is_retriable() => return Ok(Intent::default()),
            entries => entries?,
        };
        let first = |prefixes: &[&str]| {
            let mut own = entries.iter().filter(|entry| entry.source == ConfigSource::Group).map(|entry| &entry.name);
            own.find(|key| prefixes.iter().any(|prefix| key.starts_with(prefix))).cloned()
        };
        Ok(Intent {
            share_key: first(&["share.", "errors.deadletterqueue."]),
            consumer_key: first(&["consumer.", "classic."]),
        })
    }
}

/// For a command that commits offsets. `way_out` ends the message.
///
/// # Errors
/// The group does not exist yet, and only share group keys are set on it.
pub async fn refuse_share_id(admin: &Admin, group: &str, way_out: &str) -> Result<(), Failure> {
    let Intent { share_key: Some(key), consumer_key: None } = Intent::read(admin, group).await? else { return Ok(()) };
    match admin.group_details(group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Err(Failure::failed(format!(
            "group {} is configured as a share group ({key}); {way_out}",
            shell_word(group)
        ))),
        _ => Ok(()),
    }
}
