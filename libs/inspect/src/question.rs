//! The one table of Inspect questions: their codes, subjects and answers.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use thalweg_wire::messages::InspectRequest;

use crate::{
    access, clients, clocks, compression, diagnosis, exposure, group_rebalance, health, history, holds, limit, link,
    obstacles, paths, pause, placement, queues, report, reset, several, tiering, undeletion,
};

/// A question whose answer has one type. The client and the broker both take that type from here.
pub trait TypedQuestion {
    const QUESTION: Question;
    type Answer: Serialize + DeserializeOwned;

    /// The request that asks this question.
    fn about(subject: impl Into<String>) -> InspectRequest {
        Self::QUESTION.about(subject)
    }
}

macro_rules! questions {
    ($($(#[$meta:meta])* $name:ident = $code:literal $(=> $answer:ty)?,)+) => {
        /// What an Inspect request asks or orders. Answers are JSON, and so is a subject that is not a name. Both are empty
        /// unless stated.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(i8)]
        pub enum Question {
            $($(#[$meta])* $name = $code,)+
        }

        impl Question {
            /// `None` for a question that this version does not know.
            pub fn from_code(code: i8) -> Option<Question> {
                match code {
                    $($code => Some(Question::$name),)+
                    _ => None,
                }
            }
        }

        /// A [`TypedQuestion`] for each question whose row in the table has the type of its answer.
        pub mod typed {
            use super::*;

            $($(
                pub struct $name;

                impl TypedQuestion for $name {
                    const QUESTION: Question = Question::$name;
                    type Answer = $answer;
                }
            )?)+
        }
    };
}

questions! {
    /// The subject is a group id.
    Group = 1 => report::GroupReport,
    /// The subject is a topic. Covers the partitions that the broker leads.
    Topic = 2 => report::TopicReport,
    Node = 3 => report::NodeReport,
    Placement = 4 => placement::PlacementReport,
    /// Carries out the `placement::Order` that is the subject.
    Order = 5,
    Traffic = 6 => report::TrafficReport,
    /// The subject is a `several::Several`. Returns replies to the first of its subjects, at least one; the caller asks again
    /// for the rest.
    Several = 7 => Vec<several::Reply>,
    VoterRacks = 29 => Vec<health::VoterRack>,
    Quorum = 30 => health::QuorumReport,
    BrokerHealth = 31 => health::BrokerHealth,
    /// Deletes the `Stray` whose name is the subject.
    DeleteStray = 32,
    MetadataLag = 33 => health::MetadataLag,
    /// Returns the node's configuration, metrics and recent log entries, as a string of JSON.
    Diagnostics = 34 => String,
    Clocks = 35 => clocks::ClockReport,
    Obstacles = 36 => obstacles::Obstacles,
    /// The subject is the path of a log directory. Takes a few seconds.
    Compression = 37 => compression::DirSample,
    LogDirs = 38 => Vec<crate::log_dirs::DirReport>,
    /// The subject is a `DirOrder`. Returns what the broker has refused, in words.
    LogDirOrder = 39 => Vec<String>,
    /// The subject is a `ReplicaRequest`, which names its answer.
    Replicas = 40,
    /// A leader has lost the coordinators. The subject is a list of `[TOPIC_ID, PARTITION, LEADER_EPOCH]`. Returns those that the
    /// broker grants, or `null` if it reaches the coordinators.
    FollowerLease = 45 => Option<Vec<(String, i32, i32)>>,
    Identity = 46 => paths::BrokerIdentity,
    /// The broker tries to reach every other live one.
    Paths = 47 => Vec<paths::TriedPath>,
    /// The subject is a topic. Covers its tiered partitions that the broker leads.
    Tiers = 50 => Vec<tiering::PartitionTier>,
    BucketHealth = 51 => tiering::BucketHealth,
    TieredSpace = 52 => tiering::TieredSpace,
    /// Between brokers. Returns whether the broker reads the bucket steadily.
    ReadsBucket = 53 => bool,
    /// A follower asks its leader for uploads. The subject is a list of `[TOPIC_ID, PARTITION, END_OFFSET]`.
    WantedUploads = 54,
    /// A leader tells a follower that the bucket lacks offsets. The subject is `[TOPIC, PARTITION]`.
    LostOffsets = 55,
    /// `Tiers` and `TopicLink` of each topic that has either, and that the caller may see.
    Copies = 56 => BTreeMap<String, (Vec<tiering::PartitionTier>, Option<link::TopicLink>)>,
    /// The subject is a link's name, or empty for all links.
    Links = 60 => Vec<link::LinkReport>,
    /// The subject is a `LinkOrder`, which names its answer.
    LinkOrder = 61,
    /// The subject is a topic. Returns `null` unless a link has the topic.
    TopicLink = 62 => Option<link::TopicLink>,
    /// Between brokers. The subject is a `LoginOffer`. Returns whether the broker has the login now.
    LoginOffer = 63 => bool,
    /// From the link of another cluster. The schema registry defines the subject and the answer.
    LinkedSchemas = 67,
    /// The subject is a `CompactionRequest`, which names its answer.
    Compaction = 70,
    /// The subject is a topic. Returns a `GroupHold` for each named group and led partition. Without a subject, returns those
    /// of all topics that hold or have lost records.
    Holds = 75 => Vec<holds::GroupHold>,
    /// A follower's disk is nearly full. The subject is a list of `[TOPIC_ID, PARTITION, END_OFFSET]` that no group may hold.
    WantedSpace = 76,
    /// The subject is an age in milliseconds. Returns, by topic and led partition, an offset from which records with older
    /// timestamps are younger by their arrival.
    RecentArrivals = 77 => BTreeMap<String, BTreeMap<i32, i64>>,
    /// The subject is a list of `history::Position`. Returns an entry for each.
    FirstRecords = 78 => Vec<history::FirstRecord>,
    /// The subject is an `EraseOrder`.
    Erase = 81 => crate::erasure::Erased,
    /// Returns those that can be restored and that the caller may see, oldest first.
    DeletedTopics = 82 => Vec<undeletion::DeletedTopic>,
    /// The subject is the id of a deleted topic, or empty for all that the caller may see.
    KeptLogs = 83 => undeletion::KeptLogs,
    /// The subject is an `UndeleteOrder`.
    Undelete = 84 => undeletion::Undeletion,
    /// Between brokers. As `KeptLogs`, once all of them are closed. The subject is `[TOPIC_ID, INDEX_OF_THE_DELETION]`.
    SurvivingLogs = 85 => undeletion::KeptLogs,
    /// The subject is a list of topic names.
    DeletionOutlook = 86 => undeletion::DeletionOutlook,
    /// The subject is an `AccessRequest`.
    Access = 90 => access::AccessReport,
    Caller = 91 => access::CallerReport,
    /// The subject is a `RightsRequest`. Returns an entry for each name.
    Rights = 92 => Vec<access::Rights>,
    OwnLimits = 93 => limit::OwnLimits,
    /// The subject is a `ClientQuery`.
    Clients = 100 => clients::ClientsReport,
    Exposure = 107 => exposure::ExposureReport,
    /// The subject is a consumer group's id. Returns the plan that would even out its load.
    GroupPlan = 111 => group_rebalance::GroupPlan,
    /// As `GroupPlan`, and makes the moves.
    GroupRebalance = 112 => group_rebalance::GroupPlan,
    /// The subject is a group id, or empty for all groups.
    Diagnoses = 113 => diagnosis::Diagnoses,
    /// The subject is a `PauseOrder`.
    ChangePause = 114 => pause::PauseOutcome,
    /// The subject is a group id. Returns `null` below the feature level of pauses.
    Pause = 115 => Option<pause::PauseStatus>,
    /// The subject is a group id. Returns `null` if no reset of its offsets is stored.
    LastReset = 116 => Option<reset::LastReset>,
    Limits = 117 => limit::LimitReport,
    /// The subject is a `LimitOrder`. Returns `true`.
    ChangeLimit = 118 => bool,
    /// The subject is a share group's id. Any broker reports on all partitions.
    Queues = 119 => Vec<queues::QueueReport>,
    /// Between brokers. As `Queues`, for the partitions that the broker leads.
    LedQueues = 120 => Vec<queues::QueueReport>,
    /// The subject is a `RetryOrder`. Returns an entry for each of its partitions.
    RetryFailed = 121 => Vec<queues::Retried>,
    /// The subject is a `SeekOrder`. Returns the first partition that is refused, or `null`.
    Seek = 122 => Option<reset::RefusedOffset>,
    /// Returns the broker's share of each topic that the caller may see.
    Usage = 124 => BTreeMap<String, history::TopicUsage>,
    /// Returns the samples of the last hour.
    Throughput = 125 => Vec<history::ThroughputSample>,
    /// The subject is a group id. Returns its lag by time.
    LagHistory = 126 => BTreeMap<i64, history::GroupLag>,
    /// Returns the current lag by group.
    Lags = 127 => BTreeMap<String, history::GroupLag>,
}

impl Question {
    /// The number on the wire.
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// The request that asks this question.
    pub fn about(self, subject: impl Into<String>) -> InspectRequest {
        InspectRequest { kind: self.code(), subject: subject.into() }
    }
}
