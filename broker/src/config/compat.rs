//! Released methods that read a property by its name. The product uses typed keys.

use std::time::Duration;

use super::Properties;

impl Properties {
    /// A number of the table.
    ///
    /// # Panics
    /// If `name` is not a number of the table, which is a bug.
    pub fn number(&self, name: &str) -> i64 {
        let (text, _) = self.text(name).expect("the name is one of the table");
        text.parse().expect("values are checked when they are set")
    }

    /// # Panics
    /// If `name` is not a boolean of the table, which is a bug.
    pub fn boolean(&self, name: &str) -> bool {
        let (text, _) = self.text(name).expect("the name is one of the table");
        text.eq_ignore_ascii_case("true")
    }

    /// A number that serves as a count or size here; negative ones become 0.
    pub fn size(&self, name: &str) -> usize {
        usize::try_from(self.number(name)).unwrap_or(0)
    }

    /// A span of time given in milliseconds; negative ones become 0.
    ///
    /// # Panics
    /// As [`Properties::number`].
    pub fn millis(&self, name: &str) -> Duration {
        Duration::from_millis(u64::try_from(self.number(name)).unwrap_or(0))
    }
}
