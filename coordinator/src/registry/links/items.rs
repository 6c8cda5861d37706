//! ACLs, quotas and limits that a link copies. It changes and removes only those that it has created or taken over.

use thalweg_proto::v1::alter_security_request::Change as SecurityChange;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::linked_item_record::Item;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    AclRecord, AlterSecurityRequest, ConfigRecord, CreateAcls, KafkaError, LimitRecord, LinkedItemRecord, QuotaRecord,
    Record, SourceItems,
};

use super::groups::is_in_use;
use super::{Change, Checked, Decided, checked, record};
use crate::registry::outcome::Outcome;
use crate::registry::state::State;

impl Change<'_> {
    /// A limit refuses the whole change, so that no Allow is stored without the Deny that came with it.
    pub(super) fn follow_items(&mut self, source: &SourceItems) -> Decided {
        let mut results = self.check_acls(&source.acls);
        let passed = source.acls.iter().zip(&results).filter(|(_, result)| result.is_ok()).map(|(acl, _)| acl.clone());
        let passed = Vec::from_iter(passed);
        let (decided, mut changes) = self.acl_changes(&passed)?;
        // A standby takes over what equals the source's, so that the next change there follows.
        for acl in passed.into_iter().filter(|acl| !acl.removed) {
            if self.link.is_standby && acl.to_acl().is_some_and(|acl| self.state.security.has_acl(&acl)) {
                self.push_item(Item::Acl(acl), false);
            }
        }
        results.iter_mut().filter(|result| result.is_ok()).zip(decided).for_each(|(result, decided)| *result = decided);
        let quotas = &self.state.security.quotas;
        let mut wanted = Vec::new();
        for quota in &source.quotas {
            let removal = quotas.alter(&[QuotaRecord { value: None, ..quota.clone() }]);
            let is_local = removal.is_ok_and(|records| !records.is_empty()) && !self.owns(Item::Quota(quota.clone()));
            let result = quotas.alter(std::slice::from_ref(quota));
            if self.link.is_standby && is_local && result.as_ref().is_ok_and(Vec::is_empty) {
                self.push_item(Item::Quota(quota.clone()), false);
            }
            let result = result.map(drop);
            wanted.extend((result.is_ok() && !is_local).then(|| quota.clone()));
            results.push(result);
        }
        changes.extend(quotas.alter(&wanted)?);
        for kind in changes {
            if let Some(item) = item_of(&kind) {
                self.push(Kind::LinkedItem(LinkedItemRecord { link_id: self.link.link_id.clone(), ..item }));
            }
            self.records.push(Record { kind: Some(kind) });
        }
        Ok(results)
    }

    pub(super) fn follow_limits(&mut self, source: &[LimitRecord]) -> Vec<Checked> {
        let mut limits = self.state.limits.clone();
        let follow = |limit: &LimitRecord| {
            let item = Item::Limit(limit.name.clone());
            let is_local = self.state.limits.named(&limit.name).is_some() && !self.owns(item.clone());
            match limits.change(limit)? {
                None if is_local && self.link.is_standby => self.push_item(item, false),
                Some(changed) if !is_local => {
                    limits.replay(&changed);
                    self.push_item(item, changed.is_removal());
                    self.push(Kind::Limit(changed));
                }
                Some(_) | None => {}
            }
            Ok(())
        };
        source.iter().map(follow).collect()
    }

    /// The broker has checked the values.
    pub(super) fn follow_group_settings(&mut self, settings: &[ConfigRecord]) -> Vec<Checked> {
        for setting in settings {
            let setting = ConfigRecord { resource: Resource::Group.into(), ..setting.clone() };
            let (item, removed) = (Item::GroupSetting(setting.clone()), setting.value.is_none());
            let is_set =
                self.state.config(Resource::Group, &setting.name).is_some_and(|set| set.contains_key(&setting.key));
            let follows = !is_in_use(self.state, &setting.name);
            if is_set && !self.owns(item.clone()) {
                continue;
            }
            // A group that has moved keeps the value as its own.
            if follows || removed {
                self.push_item(item, removed);
            }
            if follows {
                self.push(Kind::Config(setting));
            }
        }
        Vec::new()
    }

    /// The ACLs, quotas and group settings stay, as local ones.
    pub(super) fn release_items(&mut self) {
        for item in self.state.links.items_of(self.id) {
            self.push(Kind::LinkedItem(LinkedItemRecord { removed: true, ..item.clone() }));
        }
    }

    pub(super) fn push_item(&mut self, item: Item, removed: bool) {
        self.push(Kind::LinkedItem(LinkedItemRecord {
            link_id: self.link.link_id.clone(),
            removed,
            ..LinkedItemRecord::from(item)
        }));
    }

    fn acl_changes(&self, changes: &[AclRecord]) -> Result<(Vec<Checked>, Vec<Kind>), KafkaError> {
        let acls = changes.iter().filter(|acl| !acl.removed).cloned().collect();
        let request = AlterSecurityRequest { change: Some(SecurityChange::CreateAcls(CreateAcls { acls })) };
        let (mut created, records) = match self.state.security.decide(&request) {
            (Outcome::Refused(refused), _) => return Err(refused),
            (Outcome::AlteredSecurity(results), records) => (results.into_iter(), records),
            (_, records) => (Vec::new().into_iter(), records),
        };
        let mut result =
            |is_removal| if is_removal { Ok(()) } else { checked(created.next().and_then(|one| one.error)) };
        let results = changes.iter().map(|acl| result(acl.removed)).collect();
        let removals = changes.iter().filter(|acl| acl.removed && self.owns(Item::Acl((*acl).clone())));
        Ok((
            results,
            removals.cloned().map(Kind::Acl).chain(records.into_iter().filter_map(|record| record.kind)).collect(),
        ))
    }

    fn owns(&self, item: Item) -> bool {
        self.state.links.item(self.id, &LinkedItemRecord::from(item)).is_some()
    }
}

/// An ACL, quota, limit or group setting that is changed or deleted here is no longer the link's.
pub(super) fn consequences(state: &State, records: &[Record]) -> Vec<Record> {
    let is_mark = |kind: &&Kind| matches!(kind, Kind::Limit(limit) if !state.limits.is_changed_by(limit));
    let kinds = records.iter().filter_map(|record| record.kind.as_ref());
    let changed: Vec<_> = kinds.filter(|kind| !is_mark(kind)).filter_map(item_of).collect();
    let owned =
        changed.iter().flat_map(|item| state.links.links().filter_map(move |(link, _)| state.links.item(link, item)));
    owned.map(|item| record(Kind::LinkedItem(LinkedItemRecord { removed: true, ..item.clone() }))).collect()
}

/// Without a link id.
fn item_of(kind: &Kind) -> Option<LinkedItemRecord> {
    let (item, removed) = match kind {
        Kind::Acl(acl) => (Item::Acl(acl.clone()), acl.removed),
        Kind::Quota(quota) => (Item::Quota(quota.clone()), quota.value.is_none()),
        Kind::Limit(limit) => (Item::Limit(limit.name.clone()), limit.is_removal()),
        Kind::Config(setting) if setting.resource() == Resource::Group => {
            (Item::GroupSetting(setting.clone()), setting.value.is_none())
        }
        _ => return None,
    };
    Some(LinkedItemRecord { removed, ..LinkedItemRecord::from(item) })
}
