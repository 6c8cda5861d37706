//! Checks and keys of the stored records of links, which brokers and coordinators share.

use prost::Message;

use crate::v1::linked_item_record::Item;
use crate::v1::{
    AclRecord, ConfigRecord, LinkRecord, LinkedItemRecord, LinkedTopicRecord, LinkedTopicState, QuotaRecord,
};

impl LinkRecord {
    /// Checks what the operator chose, except the syntax of patterns. Applying a command runs this, so a change needs a new level.
    ///
    /// # Errors
    /// The cause, for the operator.
    pub fn check_settings(&self) -> Result<(), String> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let name = &self.name;
        if name.len() > NAME_BYTES_MAX || !name.starts_with(char::is_alphanumeric) || !name.bytes().all(is_plain) {
            return Err(format!(
                "a link's name has 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' or '-', and starts with a letter or digit"
            ));
        }
        if self.bootstrap.is_empty() || self.topics.is_empty() {
            return Err("a link needs the source's address and a pattern of topics".to_owned());
        }
        let texts = [&self.bootstrap, &self.topics, &self.excluded_topics, &self.groups].into_iter().flatten();
        if texts.map(|text| text.len() + 1).sum::<usize>() > SETTINGS_BYTES_MAX {
            return Err(format!("a link's addresses and patterns have at most {SETTINGS_BYTES_MAX} bytes"));
        }
        Ok(())
    }
}

impl LinkedTopicRecord {
    /// Whether the source still decides the topic's records, partitions, configuration and offsets.
    pub fn follows_source(&self) -> bool {
        matches!(self.state(), LinkedTopicState::Copying | LinkedTopicState::Promoting)
    }

    pub fn is_promoted(&self) -> bool {
        self.state() == LinkedTopicState::Promoted
    }
}

impl LinkedItemRecord {
    /// Equal for all records of one ACL, quota key, limit, group setting, missing item or deleted group.
    pub fn item_key(&self) -> Vec<u8> {
        let item = match &self.item {
            Some(Item::Acl(acl)) => Item::Acl(AclRecord { removed: false, ..acl.clone() }),
            Some(Item::Quota(quota)) => Item::Quota(QuotaRecord { value: None, ..quota.clone() }),
            Some(Item::GroupSetting(setting)) => Item::GroupSetting(ConfigRecord { value: None, ..setting.clone() }),
            Some(Item::Missing(missing)) => Item::Missing(missing.clone()),
            Some(Item::DeletedGroup(id)) => Item::DeletedGroup(id.clone()),
            Some(Item::Limit(name)) => Item::Limit(name.clone()),
            None => return Vec::new(),
        };
        LinkedItemRecord::from(item).encode_to_vec()
    }
}

/// A record without a link id.
impl From<Item> for LinkedItemRecord {
    fn from(item: Item) -> Self {
        LinkedItemRecord { item: Some(item), ..LinkedItemRecord::default() }
    }
}

const NAME_BYTES_MAX: usize = 64;
const SETTINGS_BYTES_MAX: usize = 256 << 10;
