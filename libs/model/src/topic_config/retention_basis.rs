//! The topic key that says from when a record's age counts.

pub const KEY: &str = "retention.basis";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RetentionBasis {
    /// The record's arrival, if that is later than its timestamp.
    #[default]
    Arrival,
    /// Kafka's rule.
    Timestamp,
}

impl RetentionBasis {
    /// # Errors
    /// What is expected instead.
    pub fn parse(text: &str) -> Result<RetentionBasis, &'static str> {
        match text.trim() {
            "arrival" => Ok(RetentionBasis::Arrival),
            "timestamp" => Ok(RetentionBasis::Timestamp),
            _ => Err("arrival or timestamp"),
        }
    }
}
