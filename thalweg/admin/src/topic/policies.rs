//! The settings that decide which records each topic keeps.

use std::collections::BTreeMap;

use thalweg_client::admin::Admin;
use thalweg_model::acl::ResourceType;

use crate::acl::with_right;
use crate::failure::Failure;

pub type Policy = BTreeMap<&'static str, Option<String>>;

/// By topic. Leaves out the topics whose configuration the user may not see.
pub async fn policies(admin: &Admin) -> Result<BTreeMap<String, Policy>, Failure> {
    let all = admin.topics().await?.into_keys();
    let mut names = Vec::from_iter(with_right(admin, "describe_configs", ResourceType::Topic, all).await?);
    let mut policies: BTreeMap<String, Policy> = BTreeMap::new();
    for key in POLICY_KEYS {
        for some in names.chunks(TOPICS_AT_ONCE) {
            for (topic, entry) in admin.describe_topics_config(some.iter().map(String::as_str), key).await? {
                policies.entry(topic).or_default().insert(key, entry.value);
            }
        }
        // Each denial is a line in the audit log.
        names.retain(|name| policies.contains_key(name));
    }
    Ok(policies)
}

const POLICY_KEYS: [&str; 5] =
    ["cleanup.policy", "retention.ms", "retention.bytes", "retention.groups", "deletion.protection"];
const TOPICS_AT_ONCE: usize = 1_000;
