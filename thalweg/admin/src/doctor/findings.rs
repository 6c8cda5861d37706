//! Findings, and the checks of nodes and topics.

use std::collections::BTreeMap;

use serde::Serialize;
use thalweg_client::admin::report::NodeReport;
use thalweg_client::{Metadata, TopicInfo};
use thalweg_common::format::bytes;
use thalweg_common::time;
use thalweg_inspect::obstacles::DirWrites;
use thalweg_model::{NodeId, Timestamp};

use super::clients;
use crate::commands::Commands;
use crate::health::quorum::{ADD_VOTERS, VOTERS_MIN, survive_no_failure};

/// One thing that was looked at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub level: Level,
    pub about: String,
    pub what: String,
    pub effects: Vec<String>,
    pub remedy: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    Good,
    /// It works, and will bite some day.
    Warning,
    Bad,
}

impl Level {
    pub fn mark(self) -> &'static str {
        match self {
            Level::Good => "ok",
            Level::Warning => "warn",
            Level::Bad => "BAD",
        }
    }
}

impl Finding {
    pub fn good(about: &str, what: String) -> Finding {
        Finding { level: Level::Good, about: about.to_owned(), what, effects: Vec::new(), remedy: None }
    }

    pub fn warning(about: &str, what: String, remedy: impl Into<String>) -> Finding {
        Finding { level: Level::Warning, remedy: Some(remedy.into()), ..Finding::good(about, what) }
    }

    pub fn unchecked(about: &str, cause: &str) -> Finding {
        Finding::warning(about, format!("not checked: {cause}"), "fix that cause, then check again")
    }

    pub fn bad(about: &str, what: String, remedy: impl Into<String>) -> Finding {
        Finding { level: Level::Bad, remedy: Some(remedy.into()), ..Finding::good(about, what) }
    }
}

/// A broker by its own words. It was asked at `sent_at` of our clock, and answered within `round_trip_ms`.
pub fn of_node(
    about: &str,
    address: &str,
    report: &NodeReport,
    sent_at: Timestamp,
    round_trip_ms: i64,
    commands: &Commands,
) -> Vec<Finding> {
    let mut found = vec![Finding::good(about, format!("answers at {address}, version {}", report.version))];
    found.extend(of_listeners(about, report, commands));
    found.push(of_clock(about, report.now_ms, sent_at, round_trip_ms));
    found.extend(of_disks(about, report, commands));
    found.extend(of_limits(about, report));
    found.extend(clients::of_clients(about, &report.clients));
    found
}

fn of_listeners(about: &str, report: &NodeReport, commands: &Commands) -> Vec<Finding> {
    let is_loopback = |at: &str| at.starts_with("127.") || at.starts_with("localhost:") || at.starts_with("[::1]");
    let port = |at: &str| at.rsplit(':').next().map(str::to_owned);
    let for_others = report
        .listeners
        .iter()
        .find(|listener| !is_loopback(&listener.address) && !listener.advertised.as_deref().is_some_and(is_loopback));
    let check = |listener: &thalweg_client::admin::report::ListenerReport| {
        let place = format!("listener {} on {}", listener.name, listener.address);
        match &listener.advertised {
            Some(at) if !is_loopback(&listener.address) && is_loopback(at) => {
                // Another port than the bound one can only be a forwarded one, as a container's published port is.
                match for_others.filter(|_| port(at) != port(&listener.address)) {
                    Some(other) => Finding::good(
                        about,
                        format!("{place} advertises the forwarded port {at}; other machines use {}", other.name),
                    ),
                    None => Finding::bad(
                        about,
                        format!("{place} advertises {at}, which clients on other machines cannot reach"),
                        commands.complete(
                            "change broker.advertised unless clients use port forwarding; see `thalweg doctor listeners`",
                        ),
                    ),
                }
            }
            Some(at) => Finding::good(about, format!("{place} advertises {at}")),
            None => Finding::good(about, format!("{place} advertises the address that each client connected to")),
        }
    };
    report.listeners.iter().map(check).collect()
}

/// A single node is not expected to survive a failure.
pub(super) fn of_voters(voter_count: usize, broker_count: usize) -> Option<Finding> {
    let is_fragile = (1..VOTERS_MIN).contains(&voter_count) && voter_count.max(broker_count) > 1;
    is_fragile.then(|| Finding::warning("coordinators", survive_no_failure(voter_count), ADD_VOTERS))
}

fn of_clock(about: &str, broker_ms: i64, sent_at: Timestamp, round_trip_ms: i64) -> Finding {
    // It read its clock between our sending and its answer: within that window there is no skew to be seen.
    let early = sent_at.0 - broker_ms;
    let late = broker_ms - sent_at.0.saturating_add(round_trip_ms);
    let skew_ms = early.max(late).max(0);
    if skew_ms > SKEW_MS_MAX {
        let direction = if early > late { "behind" } else { "ahead of" };
        let what = format!("its clock is {} {direction} this machine's", time::span(skew_ms));
        return Finding::bad(about, what, "run NTP on both machines; retention and time lag depend on these clocks");
    }
    Finding::good(about, format!("its clock agrees with this machine's to {}", time::span(round_trip_ms.max(skew_ms))))
}

pub(super) fn of_writes(broker: NodeId, writes: &DirWrites) -> Finding {
    let DirWrites { path, stored_bytes_per_second: stored, written_bytes_per_second: written, syncs_per_second } =
        writes;
    // Bytes count as written when their sync ends, so the ratio says nothing while syncs are behind.
    let ratio = Some(*written as f64 / (*stored).max(1) as f64).filter(|ratio| *ratio >= 1.0);
    let ratio = ratio.map_or(String::new(), |ratio| format!(": {ratio:.1} bytes for each stored"));
    let (stored, written) = (bytes(*stored), bytes(*written));
    let what = format!(
        "log directory {path} stores {stored}/s and writes {written}/s in {syncs_per_second} syncs a second{ratio}"
    );
    Finding::good(&format!("broker {broker}"), what)
}

fn of_disks(about: &str, report: &NodeReport, commands: &Commands) -> Vec<Finding> {
    let describe = commands.line(&format!("broker describe {}", report.node_id));
    let remedy = format!("add or free space, or lower retention; {describe} shows how much the partitions use");
    let check = |dir: &thalweg_client::admin::report::DirReport| {
        let free = dir.free_bytes.map(bytes).unwrap_or_default();
        match dir.free_bytes {
            _ if dir.is_offline => Finding::bad(
                about,
                format!("log directory {} is offline: a write or flush failed", dir.path),
                "look at the disk and the broker's log, then restart the broker",
            ),
            Some(count) if count < FREE_BYTES_BAD => {
                Finding::bad(about, format!("log directory {} has {free} left", dir.path), &remedy)
            }
            Some(count) if count < FREE_BYTES_LOW => {
                Finding::warning(about, format!("log directory {} has {free} left", dir.path), &remedy)
            }
            Some(_) => Finding::good(about, format!("log directory {} has {free} left", dir.path)),
            None => Finding::good(about, format!("log directory {} is online", dir.path)),
        }
    };
    report.log_dirs.iter().map(check).collect()
}

fn of_limits(about: &str, report: &NodeReport) -> Option<Finding> {
    let limit = report.open_files_limit?;
    let open = report.open_files.unwrap_or(0);
    let what = format!("{open} of {limit} open files are in use");
    let remedy =
        "raise it: ulimit -n, or LimitNOFILE= of its service; a partition needs three or more, a connection one";
    Some(if open.saturating_mul(10) > limit.saturating_mul(8) {
        Finding::bad(about, what, remedy)
    } else if limit < OPEN_FILES_LOW {
        Finding::warning(about, what, remedy)
    } else {
        Finding::good(about, what)
    })
}

/// Topics that a single failure makes unavailable, or takes acknowledged records from, although there are brokers enough.
///
/// `min_isrs`: `min.insync.replicas` by topic.
pub fn of_topics(cluster: &Metadata, min_isrs: &BTreeMap<String, i64>, commands: &Commands) -> Vec<Finding> {
    if cluster.brokers.len() < 3 {
        return Vec::new();
    }
    let copies = |topic: &TopicInfo| topic.partitions.iter().map(|p| p.replicas.len()).min().unwrap_or(0);
    let named = |is_meant: &dyn Fn(&TopicInfo) -> bool| {
        let names: Vec<&str> =
            cluster.topics.values().filter(|topic| is_meant(topic)).map(|topic| topic.name.as_str()).collect();
        (names.len(), names.into_iter().take(10).collect::<Vec<_>>().join(", "))
    };
    let mut found = Vec::new();
    let (count, names) = named(&|topic| copies(topic) == 1);
    found.push(if count == 0 {
        Finding::good("topics", "every topic has more than one copy".to_owned())
    } else {
        let what = format!("{count} topic(s) have one copy of each record: {names}");
        Finding::warning(
            "topics",
            what,
            format!("losing one broker loses them; add replicas with {}", commands.line("rebalance plan --grow-to 3")),
        )
    });
    let (count, names) = named(&|topic| copies(topic) >= 3 && min_isrs.get(&topic.name) == Some(&1));
    if count > 0 {
        let what = format!("{count} topic(s) take acks=all when one copy is left: {names}");
        let remedy = format!(
            "set the default with {}; a topic's own value overrides it, so also run {}",
            commands.line("cluster config set min.insync.replicas 2"),
            commands.line(&format!("topic alter {} --unset min.insync.replicas", names.replace(',', ""))),
        );
        found.push(Finding::warning("topics", what, remedy));
    }
    found
}

const SKEW_MS_MAX: i64 = 500;
const FREE_BYTES_BAD: u64 = 1 << 30;
const FREE_BYTES_LOW: u64 = 10 << 30;
const OPEN_FILES_LOW: u64 = 10_000;

#[cfg(test)]
mod tests {
    use thalweg_client::admin::report::{DirReport, ListenerReport};
    use thalweg_client::{BrokerInfo, PartitionInfo};
    use thalweg_model::{LeaderEpoch, NodeId, TopicId};

    use super::*;

    #[test]
    fn too_few_voters_are_a_warning_unless_there_is_one_node() {
        let warns = |(voter_count, broker_count)| of_voters(voter_count, broker_count).is_some();
        assert_eq!([(1, 1), (1, 3), (2, 1), (3, 3), (0, 3)].map(warns), [false, true, true, false, false]);
    }

    fn healthy() -> NodeReport {
        let listener = |address: &str, advertised: Option<&str>| ListenerReport {
            name: "PLAINTEXT".into(),
            address: address.into(),
            advertised: advertised.map(str::to_owned),
            advertised_to: Vec::new(),
        };
        NodeReport {
            now_ms: 10_000,
            listeners: vec![listener("0.0.0.0:9092", None), listener("127.0.0.1:9093", Some("localhost:9093"))],
            log_dirs: vec![DirReport { path: "/d".into(), is_offline: false, free_bytes: Some(1 << 40) }],
            open_files: Some(100),
            open_files_limit: Some(1 << 20),
            ..NodeReport::default()
        }
    }

    fn levels(report: &NodeReport, sent_at: i64) -> Vec<Level> {
        let found = of_node("b", "a:1", report, Timestamp(sent_at), 20, &Commands::default());
        found.into_iter().map(|finding| finding.level).filter(|level| *level != Level::Good).collect()
    }

    #[test]
    fn a_healthy_broker_has_nothing_but_good_findings() {
        assert_eq!(levels(&healthy(), 9_990), []);
    }

    #[test]
    fn a_forwarded_loopback_port_is_good_only_beside_a_listener_for_other_machines() {
        let with = |first: &str, advertised: &str| {
            let mut report = healthy();
            report.listeners[0].address = first.into();
            report.listeners[1].address = "0.0.0.0:19092".into();
            report.listeners[1].advertised = Some(advertised.into());
            levels(&report, 9_990)
        };
        assert_eq!(with("0.0.0.0:9092", "127.0.0.1:9094"), []);
        assert_eq!(with("0.0.0.0:9092", "127.0.0.1:19092"), [Level::Bad]);
        assert_eq!(with("127.0.0.1:9092", "127.0.0.1:9094"), [Level::Bad]);
    }

    #[test]
    fn each_thing_that_is_wrong_is_found() {
        use Level::{Bad, Warning};
        let with = |change: fn(&mut NodeReport)| {
            let mut report = healthy();
            change(&mut report);
            levels(&report, 9_990)
        };
        assert_eq!(with(|report| report.now_ms = 60_000), [Bad]);
        assert_eq!(with(|report| report.now_ms = 0), [Bad]);
        assert_eq!(with(|report| report.log_dirs[0].is_offline = true), [Bad]);
        assert_eq!(with(|report| report.log_dirs[0].free_bytes = Some(1)), [Bad]);
        assert_eq!(with(|report| report.log_dirs[0].free_bytes = Some(5 << 30)), [Warning]);
        assert_eq!(with(|report| report.open_files_limit = Some(1_024)), [Warning]);
        assert_eq!(with(|report| report.open_files_limit = Some(120)), [Bad]);
        assert_eq!(with(|report| report.listeners[0].advertised = Some("localhost:9092".into())), [Bad]);
    }

    #[test]
    fn topics_that_one_failure_harms_are_named_where_there_are_three_brokers() {
        let cluster = |broker_count: i32, copies: i32| {
            let broker = |id| BrokerInfo { node: NodeId(id), host: "a".into(), port: 1, rack: None };
            let partition = PartitionInfo {
                index: 0,
                leader: Some(NodeId(1)),
                leader_epoch: LeaderEpoch(0),
                replicas: (1..=copies).map(NodeId).collect(),
                isr: (1..=copies).map(NodeId).collect(),
                offline: Vec::new(),
            };
            let topic = TopicInfo {
                name: "t".into(),
                id: TopicId::ZERO,
                is_internal: false,
                error: None,
                partitions: vec![partition],
            };
            Metadata {
                brokers: (1..=broker_count).map(|id| (NodeId(id), broker(id))).collect(),
                topics: [("t".to_owned(), topic)].into(),
                ..Metadata::default()
            }
        };
        let warnings = |cluster: &Metadata, min_isr| {
            let found = of_topics(cluster, &[("t".to_owned(), min_isr)].into(), &Commands::default());
            let warnings = found.iter().filter(|finding| finding.level == Level::Warning);
            warnings.map(|finding| finding.what.clone()).collect::<Vec<_>>()
        };
        let none: Vec<String> = Vec::new();
        assert_eq!(warnings(&cluster(3, 3), 2), none);
        assert_eq!(warnings(&cluster(2, 1), 1), none);
        assert_eq!(warnings(&cluster(3, 1), 1), ["1 topic(s) have one copy of each record: t"]);
        assert_eq!(warnings(&cluster(3, 3), 1), ["1 topic(s) take acks=all when one copy is left: t"]);
    }
}
