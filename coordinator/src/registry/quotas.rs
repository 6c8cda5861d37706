//! Client quotas. The limit here decides what a command does, so changing it needs a new level.

use std::collections::BTreeMap;

use thalweg_model::ErrorCode;
use thalweg_model::quota::{QuotaEntity, QuotaKey};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{KafkaError, QuotaRecord};

use super::error;
use super::state::ReplayError;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Quotas(BTreeMap<(QuotaEntity, QuotaKey), f64>);

impl Quotas {
    pub(super) fn replay(&mut self, record: &QuotaRecord) -> Result<(), ReplayError> {
        let id = (record.entity(), QuotaKey::from_name(&record.key).ok_or(ReplayError::UnknownKind)?);
        match record.value {
            Some(value) => self.0.insert(id, value),
            None => self.0.remove(&id),
        };
        Ok(())
    }

    pub(super) fn value(&self, named: &QuotaRecord) -> Option<f64> {
        self.0.get(&(named.entity(), QuotaKey::from_name(&named.key)?)).copied()
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Kind> {
        self.0.iter().map(|((entity, key), value)| Kind::Quota(QuotaRecord::new(entity, *key, Some(*value))))
    }

    /// Makes all changes or none. Of two changes of one quota, the later one counts.
    pub(super) fn alter(&self, changes: &[QuotaRecord]) -> Result<Vec<Kind>, KafkaError> {
        let invalid = |message: String| error(ErrorCode::InvalidRequest, message);
        let mut wanted = BTreeMap::new();
        for change in changes {
            let key = QuotaKey::from_name(&change.key).ok_or_else(|| invalid("unknown quota key".to_owned()))?;
            let entity = change.entity();
            entity.check().and(change.value.map_or(Ok(()), |value| key.check(value))).map_err(invalid)?;
            wanted.insert((entity, key), change);
        }
        wanted.retain(|id, change| self.0.get(id) != change.value.as_ref());
        let added_count = wanted.keys().filter(|id| !self.0.contains_key(id)).count();
        let removed_count = wanted.values().filter(|change| change.value.is_none()).count();
        if self.0.len() + added_count - removed_count > QUOTAS_MAX {
            let message = format!("a cluster holds at most {QUOTAS_MAX} quota values; delete some, or use defaults");
            return Err(error(ErrorCode::PolicyViolation, message));
        }
        Ok(wanted.into_values().cloned().map(Kind::Quota).collect())
    }
}

const QUOTAS_MAX: usize = 20_000;

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::alter_security_request::Change;
    use thalweg_proto::v1::{AlterQuotas, AlterSecurityRequest};

    use super::*;

    #[test]
    fn a_full_table_takes_changes_and_replacements_but_no_additions() {
        let quota = |user: usize, value| QuotaRecord {
            user: Some(user.to_string()),
            client_id: None,
            key: "producer_byte_rate".to_owned(),
            value,
        };
        let mut quotas = Quotas::default();
        (1..=QUOTAS_MAX).for_each(|user| quotas.replay(&quota(user, Some(1.0))).unwrap());
        let record_count = |changes: &[QuotaRecord]| quotas.alter(changes).ok().map(|records| records.len());
        assert_eq!(record_count(&[quota(0, None), quota(1, Some(1.0)), quota(2, Some(2.0))]), Some(1));
        assert_eq!(record_count(&[quota(0, Some(1.0)), quota(1, None)]), Some(2));
        assert_eq!(record_count(&[quota(0, Some(1.0)), quota(QUOTAS_MAX + 1, None)]), None);
        assert_eq!(record_count(&[quota(1, Some(f64::NAN))]), None);
    }

    #[test]
    fn quotas_need_a_higher_level_than_the_other_changes_of_their_command() {
        let request = AlterSecurityRequest { change: Some(Change::AlterQuotas(AlterQuotas::default())) };
        assert_eq!(crate::registry::security::level(&request), 11);
    }
}
