//! The one table of Kafka APIs: keys, names and versions.

use std::fmt;
use std::ops::RangeInclusive;

macro_rules! apis {
    ($(
        $(#[$meta:meta])*
        $key:literal $name:ident versions $versions:expr, flexible $flexible:expr $(, kafka_4 $oldest:literal)?;
    )+) => {
        /// A Kafka API that this crate can read and write, and that the broker serves.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i16)]
        pub enum Api {
            $($(#[$meta])* $name = $key,)+
        }

        impl Api {
            /// Every key, ascending.
            pub const ALL: &[Api] = &[$(Api::$name),+];

            /// `None` for a key that is not in the table.
            pub fn from_code(code: i16) -> Option<Api> {
                match code {
                    $($key => Some(Api::$name),)+
                    _ => None,
                }
            }

            /// Kafka's name, such as `OffsetForLeaderEpoch`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Api::$name => stringify!($name),)+
                }
            }

            /// The versions that the broker lists and serves: from the oldest of Kafka 3.9 to the newest of Kafka 4.4.
            ///
            /// Maxima rise later, minima never.
            pub const fn versions(self) -> RangeInclusive<i16> {
                match self {
                    $(Api::$name => $versions,)+
                }
            }

            /// The first version with compact lengths and tagged fields; `i16::MAX` for none.
            pub fn flexible_from(self) -> i16 {
                match self {
                    $(Api::$name => $flexible,)+
                }
            }

            /// The oldest version that Kafka 4 still has. Our client sends no older one, because those lack fields that it needs.
            pub const fn oldest_in_kafka_4(self) -> i16 {
                match self {
                    $($(Api::$name => $oldest,)?)+
                    _ => *self.versions().start(),
                }
            }
        }
    };
}

apis! {
    0 Produce versions 0..=13, flexible 9, kafka_4 3;
    1 Fetch versions 0..=18, flexible 12, kafka_4 4;
    2 ListOffsets versions 0..=11, flexible 6, kafka_4 1;
    3 Metadata versions 0..=13, flexible 9;
    /// 10 commits by topic id.
    8 OffsetCommit versions 0..=10, flexible 8, kafka_4 2;
    9 OffsetFetch versions 0..=10, flexible 6, kafka_4 1;
    /// Old librdkafka looks here before it uses lz4.
    10 FindCoordinator versions 0..=6, flexible 3;
    11 JoinGroup versions 0..=9, flexible 6;
    12 Heartbeat versions 0..=4, flexible 4;
    13 LeaveGroup versions 0..=5, flexible 4;
    14 SyncGroup versions 0..=5, flexible 4;
    15 DescribeGroups versions 0..=6, flexible 5;
    16 ListGroups versions 0..=5, flexible 3;
    17 SaslHandshake versions 0..=1, flexible i16::MAX;
    /// The response's header is version 0 always.
    18 ApiVersions versions 0..=5, flexible 3;
    19 CreateTopics versions 0..=7, flexible 5, kafka_4 2;
    20 DeleteTopics versions 0..=6, flexible 4, kafka_4 1;
    21 DeleteRecords versions 0..=2, flexible 2;
    /// Kafka marks 6 as unstable.
    22 InitProducerId versions 0..=5, flexible 2;
    23 OffsetForLeaderEpoch versions 0..=4, flexible 4, kafka_4 2;
    24 AddPartitionsToTxn versions 0..=5, flexible 3;
    25 AddOffsetsToTxn versions 0..=4, flexible 3;
    26 EndTxn versions 0..=5, flexible 3;
    27 WriteTxnMarkers versions 0..=2, flexible 1, kafka_4 1;
    28 TxnOffsetCommit versions 0..=6, flexible 3;
    29 DescribeAcls versions 0..=3, flexible 2, kafka_4 1;
    30 CreateAcls versions 0..=3, flexible 2, kafka_4 1;
    31 DeleteAcls versions 0..=3, flexible 2, kafka_4 1;
    32 DescribeConfigs versions 0..=4, flexible 4, kafka_4 1;
    33 AlterConfigs versions 0..=2, flexible 2;
    34 AlterReplicaLogDirs versions 0..=2, flexible 2, kafka_4 1;
    35 DescribeLogDirs versions 0..=5, flexible 2, kafka_4 1;
    36 SaslAuthenticate versions 0..=2, flexible 2;
    37 CreatePartitions versions 0..=3, flexible 2;
    42 DeleteGroups versions 0..=3, flexible 2;
    43 ElectLeaders versions 0..=2, flexible 2;
    44 IncrementalAlterConfigs versions 0..=1, flexible 1;
    45 AlterPartitionReassignments versions 0..=1, flexible 0;
    46 ListPartitionReassignments versions 0..=0, flexible 0;
    47 OffsetDelete versions 0..=0, flexible i16::MAX;
    48 DescribeClientQuotas versions 0..=1, flexible 1;
    49 AlterClientQuotas versions 0..=1, flexible 1;
    50 DescribeUserScramCredentials versions 0..=0, flexible 0;
    51 AlterUserScramCredentials versions 0..=0, flexible 0;
    55 DescribeQuorum versions 0..=2, flexible 0;
    57 UpdateFeatures versions 0..=2, flexible 0;
    60 DescribeCluster versions 0..=2, flexible 0;
    61 DescribeProducers versions 0..=0, flexible 0;
    64 UnregisterBroker versions 0..=0, flexible 0;
    65 DescribeTransactions versions 0..=0, flexible 0;
    66 ListTransactions versions 0..=2, flexible 0;
    68 ConsumerGroupHeartbeat versions 0..=1, flexible 0;
    69 ConsumerGroupDescribe versions 0..=1, flexible 0;
    74 ListConfigResources versions 0..=1, flexible 0;
    75 DescribeTopicPartitions versions 0..=0, flexible 0;
    76 ShareGroupHeartbeat versions 1..=1, flexible 0;
    77 ShareGroupDescribe versions 1..=1, flexible 0;
    78 ShareFetch versions 1..=2, flexible 0;
    79 ShareAcknowledge versions 1..=2, flexible 0;
    88 StreamsGroupHeartbeat versions 0..=1, flexible 0;
    89 StreamsGroupDescribe versions 0..=1, flexible 0;
    90 DescribeShareGroupOffsets versions 0..=1, flexible 0;
    91 AlterShareGroupOffsets versions 0..=0, flexible 0;
    92 DeleteShareGroupOffsets versions 0..=0, flexible 0;
    /// Ours, far above Kafka's keys; listed to our own client only.
    1000 Inspect versions 0..=0, flexible 0;
}

impl Api {
    /// The number on the wire.
    pub const fn code(self) -> i16 {
        self as i16
    }

    /// Whether the broker answers this version; for any other but ApiVersions it closes the connection.
    pub fn accepts(self, version: i16) -> bool {
        self.versions().contains(&version)
    }

    /// Whether Kafka does not know it: then only our own client sees it.
    pub fn is_private(self) -> bool {
        self == Api::Inspect
    }

    /// Whether `version` has compact lengths and tagged fields.
    pub fn is_flexible(self, version: i16) -> bool {
        version >= self.flexible_from()
    }

    /// 2 for flexible versions, else 1. (0, without client id, was for versions that are gone.)
    pub fn request_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) { 2 } else { 1 }
    }

    /// 1 for flexible versions, else 0; 0 always for ApiVersions, so that any client can read it (KIP-511).
    pub fn response_header_version(self, version: i16) -> i16 {
        i16::from(self.is_flexible(version) && self != Api::ApiVersions)
    }
}

impl fmt::Display for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages;

    #[test]
    fn the_table_agrees_with_the_messages() {
        for key in Api::ALL {
            let found: Vec<_> = messages::specs().into_iter().filter(|info| info.api == *key).collect();
            assert_eq!(found.iter().map(|info| info.is_request).collect::<Vec<_>>(), [true, false], "{key}");
            for info in found {
                assert!(info.name.starts_with(key.name()), "{key}");
                assert_eq!(info.version_min..=info.version_max, key.versions(), "{}", info.name);
                assert_eq!(info.flexible_from, key.flexible_from(), "{}", info.name);
            }
        }
    }

    #[test]
    fn keys_ascend_and_read_back() {
        assert!(Api::ALL.windows(2).all(|pair| pair[0] < pair[1]));
        for key in Api::ALL {
            assert_eq!(Api::from_code(key.code()), Some(*key));
        }
        assert_eq!(Api::from_code(4), None);
        assert_eq!(Api::from_code(-1), None);
    }

    #[test]
    fn api_versions_answers_have_header_0_in_every_version() {
        for version in 0..=5 {
            assert_eq!(Api::ApiVersions.response_header_version(version), 0);
        }
        assert_eq!(Api::ApiVersions.request_header_version(3), 2);
        assert_eq!(Api::Metadata.response_header_version(9), 1);
        assert_eq!(Api::Metadata.response_header_version(8), 0);
        assert_eq!(Api::SaslHandshake.request_header_version(1), 1);
    }
}
