//! What brokers and coordinators both need to know of a stored limit.

use thalweg_model::prefix_limit;

use crate::v1::LimitRecord;

impl LimitRecord {
    pub fn removal(name: &str) -> LimitRecord {
        LimitRecord { name: name.to_owned(), ..LimitRecord::default() }
    }

    pub fn is_removal(&self) -> bool {
        self.prefixes.is_empty()
    }

    /// What the operator has set, in the stored form.
    #[must_use]
    pub fn definition(&self) -> LimitRecord {
        let mut definition = LimitRecord { is_full: false, ..self.clone() };
        definition.prefixes.sort();
        definition.prefixes.dedup();
        definition
    }

    /// # Errors
    /// The cause, for the operator.
    pub fn check(&self) -> Result<(), String> {
        let caps = [self.partitions.map(u64::from), self.min_replicas.map(u64::from), self.bytes];
        prefix_limit::check(&self.name, &self.prefixes, caps)
    }

    pub fn covers(&self, topic: &str) -> bool {
        self.prefixes.iter().any(|prefix| topic.starts_with(prefix))
    }

    /// The prefixes that extend no other one. Each covered topic has exactly one of them.
    pub fn roots(&self) -> impl Iterator<Item = &str> {
        let is_nested = |prefix: &str| self.prefixes.iter().any(|other| other != prefix && prefix.starts_with(other));
        self.prefixes.iter().map(String::as_str).filter(move |prefix| !is_nested(prefix))
    }
}
