//! The Kafka APIs that were added after [`ApiKey`] was released (docs/decisions/0009).

use std::fmt;
use std::ops::RangeInclusive;

use crate::api::ApiKey;

/// A Kafka API that [`ApiKey`] does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
#[repr(i16)]
pub enum ExtendedApiKey {
    StreamsGroupHeartbeat = 88,
    StreamsGroupDescribe = 89,
}

impl ExtendedApiKey {
    /// Every key, ascending.
    pub const ALL: &[ExtendedApiKey] = &[ExtendedApiKey::StreamsGroupHeartbeat, ExtendedApiKey::StreamsGroupDescribe];

    /// `None` for a key that is not in this enum.
    pub fn from_code(code: i16) -> Option<ExtendedApiKey> {
        ExtendedApiKey::ALL.iter().copied().find(|key| key.code() == code)
    }

    /// The number on the wire.
    pub const fn code(self) -> i16 {
        self as i16
    }

    /// Kafka's name.
    pub const fn name(self) -> &'static str {
        match self {
            ExtendedApiKey::StreamsGroupHeartbeat => "StreamsGroupHeartbeat",
            ExtendedApiKey::StreamsGroupDescribe => "StreamsGroupDescribe",
        }
    }

    /// The versions that can be read and written, and that the broker serves: Kafka 4.4's.
    pub const fn versions(self) -> RangeInclusive<i16> {
        match self {
            ExtendedApiKey::StreamsGroupHeartbeat | ExtendedApiKey::StreamsGroupDescribe => 0..=1,
        }
    }

    /// The key that stands in for this one in released types. Both have the same header format in every version.
    pub const fn carrier(self) -> ApiKey {
        match self {
            ExtendedApiKey::StreamsGroupHeartbeat => ApiKey::ConsumerGroupHeartbeat,
            ExtendedApiKey::StreamsGroupDescribe => ApiKey::ConsumerGroupDescribe,
        }
    }
}

impl fmt::Display for ExtendedApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages;

    #[test]
    fn the_keys_agree_with_the_messages_and_their_carriers() {
        let extended = messages::extended();
        assert_eq!(extended.len(), 2 * ExtendedApiKey::ALL.len());
        for (key, info) in extended {
            assert_eq!((ExtendedApiKey::from_code(key.code()), ApiKey::from_code(key.code())), (Some(key), None));
            assert!(info.name.starts_with(key.name()), "{key}");
            assert_eq!(info.version_min..=info.version_max, key.versions(), "{key}");
            assert_eq!((info.key, info.flexible_from), (key.carrier(), key.carrier().flexible_from()), "{key}");
        }
    }
}
