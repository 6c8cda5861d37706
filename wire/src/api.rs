//! The one table of Kafka APIs: keys, names, versions known and versions served.

use std::fmt;
use std::ops::RangeInclusive;

pub use crate::compat::ApiKey;

macro_rules! apis {
    ($(
        $(#[$meta:meta])*
        $key:literal $name:ident known $known:expr, flexible $flexible:expr, served $served:expr;
    )+) => {
        /// A Kafka API that this crate can read and write, and that the broker serves.
        #[doc(hidden)]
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

            /// The versions that can be read and written: Kafka 4.4's.
            pub const fn known_versions(self) -> RangeInclusive<i16> {
                match self {
                    $(Api::$name => $known,)+
                }
            }

            /// The first version with compact lengths and tagged fields; `i16::MAX` for none.
            pub fn flexible_from(self) -> i16 {
                match self {
                    $(Api::$name => $flexible,)+
                }
            }

            /// What the broker lists in ApiVersions.
            ///
            /// Every version in a range is implemented. Maxima rise later, minima never.
            pub fn advertised_versions(self) -> RangeInclusive<i16> {
                match self {
                    $(Api::$name => $served,)+
                }
            }
        }
    };
}

apis! {
    /// Listed from 0 because old librdkafka compresses only then (KAFKA-18659); 0-2 are refused all the same.
    0 Produce known 3..=13, flexible 9, served 0..=13;
    1 Fetch known 4..=18, flexible 12, served 4..=18;
    2 ListOffsets known 1..=11, flexible 6, served 1..=11;
    3 Metadata known 0..=13, flexible 9, served 0..=13;
    /// 10 commits by topic id.
    8 OffsetCommit known 2..=10, flexible 8, served 2..=10;
    9 OffsetFetch known 1..=10, flexible 6, served 1..=10;
    /// Old librdkafka looks here before it uses lz4.
    10 FindCoordinator known 0..=6, flexible 3, served 0..=6;
    11 JoinGroup known 0..=9, flexible 6, served 0..=9;
    12 Heartbeat known 0..=4, flexible 4, served 0..=4;
    13 LeaveGroup known 0..=5, flexible 4, served 0..=5;
    14 SyncGroup known 0..=5, flexible 4, served 0..=5;
    15 DescribeGroups known 0..=6, flexible 5, served 0..=6;
    16 ListGroups known 0..=5, flexible 3, served 0..=5;
    17 SaslHandshake known 0..=1, flexible i16::MAX, served 0..=1;
    /// The response's header is version 0 always.
    18 ApiVersions known 0..=5, flexible 3, served 0..=5;
    19 CreateTopics known 2..=7, flexible 5, served 2..=7;
    20 DeleteTopics known 1..=6, flexible 4, served 1..=6;
    21 DeleteRecords known 0..=2, flexible 2, served 0..=2;
    /// Kafka marks 6 as unstable.
    22 InitProducerId known 0..=5, flexible 2, served 0..=5;
    23 OffsetForLeaderEpoch known 2..=4, flexible 4, served 2..=4;
    24 AddPartitionsToTxn known 0..=5, flexible 3, served 0..=5;
    25 AddOffsetsToTxn known 0..=4, flexible 3, served 0..=4;
    26 EndTxn known 0..=5, flexible 3, served 0..=5;
    27 WriteTxnMarkers known 1..=2, flexible 1, served 1..=2;
    28 TxnOffsetCommit known 0..=6, flexible 3, served 0..=6;
    29 DescribeAcls known 1..=3, flexible 2, served 1..=3;
    30 CreateAcls known 1..=3, flexible 2, served 1..=3;
    31 DeleteAcls known 1..=3, flexible 2, served 1..=3;
    32 DescribeConfigs known 1..=4, flexible 4, served 1..=4;
    33 AlterConfigs known 0..=2, flexible 2, served 0..=2;
    34 AlterReplicaLogDirs known 1..=2, flexible 2, served 1..=2;
    35 DescribeLogDirs known 1..=5, flexible 2, served 1..=5;
    36 SaslAuthenticate known 0..=2, flexible 2, served 0..=2;
    37 CreatePartitions known 0..=3, flexible 2, served 0..=3;
    42 DeleteGroups known 0..=3, flexible 2, served 0..=3;
    43 ElectLeaders known 0..=2, flexible 2, served 0..=2;
    44 IncrementalAlterConfigs known 0..=1, flexible 1, served 0..=1;
    45 AlterPartitionReassignments known 0..=1, flexible 0, served 0..=1;
    46 ListPartitionReassignments known 0..=0, flexible 0, served 0..=0;
    47 OffsetDelete known 0..=0, flexible i16::MAX, served 0..=0;
    48 DescribeClientQuotas known 0..=1, flexible 1, served 0..=1;
    49 AlterClientQuotas known 0..=1, flexible 1, served 0..=1;
    50 DescribeUserScramCredentials known 0..=0, flexible 0, served 0..=0;
    51 AlterUserScramCredentials known 0..=0, flexible 0, served 0..=0;
    55 DescribeQuorum known 0..=2, flexible 0, served 0..=2;
    57 UpdateFeatures known 0..=2, flexible 0, served 0..=2;
    60 DescribeCluster known 0..=2, flexible 0, served 0..=2;
    61 DescribeProducers known 0..=0, flexible 0, served 0..=0;
    64 UnregisterBroker known 0..=0, flexible 0, served 0..=0;
    65 DescribeTransactions known 0..=0, flexible 0, served 0..=0;
    66 ListTransactions known 0..=2, flexible 0, served 0..=2;
    68 ConsumerGroupHeartbeat known 0..=1, flexible 0, served 0..=1;
    69 ConsumerGroupDescribe known 0..=1, flexible 0, served 0..=1;
    74 ListConfigResources known 0..=1, flexible 0, served 0..=1;
    75 DescribeTopicPartitions known 0..=0, flexible 0, served 0..=0;
    76 ShareGroupHeartbeat known 1..=1, flexible 0, served 1..=1;
    77 ShareGroupDescribe known 1..=1, flexible 0, served 1..=1;
    78 ShareFetch known 1..=2, flexible 0, served 1..=2;
    79 ShareAcknowledge known 1..=2, flexible 0, served 1..=2;
    88 StreamsGroupHeartbeat known 0..=1, flexible 0, served 0..=1;
    89 StreamsGroupDescribe known 0..=1, flexible 0, served 0..=1;
    90 DescribeShareGroupOffsets known 0..=1, flexible 0, served 0..=1;
    91 AlterShareGroupOffsets known 0..=0, flexible 0, served 0..=0;
    92 DeleteShareGroupOffsets known 0..=0, flexible 0, served 0..=0;
    /// Ours, far above Kafka's keys; listed to our own client only.
    1000 Inspect known 0..=0, flexible 0, served 0..=0;
}

impl Api {
    /// The number on the wire.
    pub const fn code(self) -> i16 {
        self as i16
    }

    /// What the broker answers: advertised and readable.
    pub fn accepted_versions(self) -> RangeInclusive<i16> {
        let advertised = self.advertised_versions();
        *advertised.start().max(self.known_versions().start())..=*advertised.end()
    }

    /// Whether the broker answers this version; for any other but ApiVersions it closes the connection.
    pub fn accepts(self, version: i16) -> bool {
        self.accepted_versions().contains(&version)
    }

    /// Whether Kafka does not know it: then only our own client is told of it.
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
                assert_eq!(info.version_min..=info.version_max, key.known_versions(), "{}", info.name);
                assert_eq!(info.flexible_from, key.flexible_from(), "{}", info.name);
            }
        }
    }

    /// Kafka clients break on a hole in a range and on a range outside what we can read.
    #[test]
    fn served_versions_are_known_except_for_produce_0_to_2() {
        for key in Api::ALL {
            let advertised = key.advertised_versions();
            let known = key.known_versions();
            assert!(advertised.end() <= known.end(), "{key}");
            let lowest = if *key == Api::Produce { 0 } else { *known.start() };
            assert_eq!(*advertised.start(), lowest, "{key}");
        }
        assert_eq!(Api::Produce.accepted_versions(), 3..=13);
        assert!(!Api::Produce.accepts(2) && !Api::Produce.accepts(14) && Api::Produce.accepts(3));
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
