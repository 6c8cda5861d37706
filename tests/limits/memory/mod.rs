//! Checks that memory levels off while groups, topics, producers, connections and brokers come and go.
//!
//! docs/internals/performance.md states the bounds. The limits here follow from numbers of operations, never from their rate.

#![allow(clippy::print_stdout, reason = "reports the measurements")]

mod churn;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{env, fs, thread};

use churn::Lifecycle;
use thalweg_tests::calls::create_replicated_topic;
use thalweg_tests::{Cluster, Conn, unique, until_value};

/// What a node holds.
#[derive(Clone, Copy, Debug)]
struct Held {
    anonymous_kib: u64,
    socket_count: usize,
}

/// A coordinator and two brokers.
struct Churned {
    cluster: Cluster,
    /// Of the leader of [`churn::TOPIC`].
    addr: String,
}

#[test]
#[ignore = "takes minutes; run `make test-memory`"]
fn memory_levels_off() {
    let round_count = env::var("MEMORY_ROUNDS").map_or(10, |text| text.parse().expect("MEMORY_ROUNDS is a number"));
    let mut nodes = Churned::start();
    // A broker remembers 50,000 entries about clients, and each of these adds two.
    nodes.repeat(churn::connection, 26_000);
    nodes.round();
    let first = nodes.level("after one round");

    // These groups have 15,000 events.
    GROUPS.iter().for_each(|lifecycle| nodes.repeat(*lifecycle, 1_500));
    nodes.until_within("after 6,000 groups", first, GROUP_HISTORY_KIB);

    churn::topics_without_logs(&mut nodes.cluster, 30_000);
    // The brokers keep the logs of this many deleted topics.
    nodes.repeat(churn::topic, 1_000);
    (0..2).for_each(|_| nodes.round());
    let full = nodes.level("with full histories");

    (0..round_count).for_each(|_| nodes.round());
    nodes.until_within(&format!("after {round_count} more rounds"), full, NOISE_KIB);
}

#[test]
fn a_broker_closes_its_connection_to_a_leader_that_was_removed() {
    let mut cluster = Cluster::start(1, &[]);
    let addr = churn::broker(&mut cluster);
    let port: u16 = addr.rsplit(':').next().unwrap().parse().unwrap();
    // The table lists a half-closed connection for a minute. Its columns 2 and 9 are the remote address and the inode.
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = table.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    let to_removed = rows.filter(|row| row[2].ends_with(&format!(":{port:04X}")));
    let to_removed = Vec::from_iter(to_removed.map(|row| format!("socket:[{}]", row[9])));
    let pid = cluster.pids()[1];
    let open = || Vec::from_iter(sockets(pid).into_iter().filter(|socket| to_removed.contains(socket)));
    until_value("no connection to the removed broker", open, Vec::is_empty);
}

impl Churned {
    fn start() -> Churned {
        let cluster = Cluster::start_with_variables(1, 2, &PROPERTIES, &[("GLIBC_TUNABLES".into(), TUNABLES.into())]);
        assert_eq!(create_replicated_topic(&mut cluster.conn(), churn::TOPIC, 1, 2, &[]).error_code, 0);
        cluster.until_in_sync(churn::TOPIC, 2);
        let addr = cluster.addr(cluster.until_led(churn::TOPIC)).to_owned();
        Churned { cluster, addr }
    }

    fn round(&mut self) {
        GROUPS.iter().for_each(|lifecycle| self.repeat(*lifecycle, 150));
        self.repeat(churn::topic, 150);
        self.repeat(churn::producers, 200);
        self.repeat(churn::connection, 2_000);
        (0..2).for_each(|_| drop(churn::broker(&mut self.cluster)));
    }

    /// Each lifecycle has a connection and a client id of its own.
    fn repeat(&self, lifecycle: Lifecycle, count: usize) {
        let (started_count, addr) = (AtomicUsize::new(0), &self.addr);
        let client = || {
            while started_count.fetch_add(1, Ordering::Relaxed) < count {
                let (mut conn, name) = (Conn::open(addr), unique("short-lived"));
                conn.client_id = Some(name.clone());
                lifecycle(conn, &name);
            }
        };
        thread::scope(|scope| (0..CLIENT_COUNT).for_each(|_| drop(scope.spawn(client))));
    }

    /// What the nodes hold once they have returned their freed memory. A later return only makes the check milder.
    fn level(&mut self, when: &str) -> [Held; 3] {
        thread::sleep(RETURN_TIME);
        let held = self.held();
        println!("{when}: {held:?}");
        held
    }

    /// Waits, because some state expires within a minute or two. A leak stays.
    #[track_caller]
    fn until_within(&mut self, when: &str, before: [Held; 3], added_kib: [u64; 3]) {
        self.level(when);
        let limits: [Held; 3] = std::array::from_fn(|node| Held {
            anonymous_kib: before[node].anonymous_kib + added_kib[node],
            socket_count: before[node].socket_count + NOISE_SOCKET_COUNT,
        });
        let fits = |(held, limit): (&Held, &Held)| {
            held.anonymous_kib <= limit.anonymous_kib && held.socket_count <= limit.socket_count
        };
        let what = format!("{when}, the coordinator and the brokers hold at most {limits:?}");
        let held = until_value(&what, || self.held(), |held| held.iter().zip(&limits).all(fits));
        println!("  within the limits: {held:?}");
    }

    fn held(&mut self) -> [Held; 3] {
        let pids: [u32; 3] = self.cluster.pids().try_into().expect("three nodes run");
        pids.map(|pid| {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
            let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next());
            Held { anonymous_kib: kib.unwrap().parse().unwrap(), socket_count: sockets(pid).len() }
        })
    }
}

/// Each as `socket:[INODE]`.
fn sockets(pid: u32) -> Vec<String> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).unwrap();
    let targets = descriptors.filter_map(|entry| Some(fs::read_link(entry.ok()?.path()).ok()?.display().to_string()));
    targets.filter(|target| target.starts_with("socket:")).collect()
}

const GROUPS: [Lifecycle; 4] = [churn::share_group, churn::classic_group, churn::consumer_group, churn::streams_group];
const CLIENT_COUNT: usize = 16;
/// The timeline on every node. The coordinator also has the rebalances and the store's buffers.
const GROUP_HISTORY_KIB: [u64; 3] = [(7 + 4 + 2) << 10, 7 << 10, 7 << 10];
/// Partly used pages. The coordinator's also covers the store's buffers and the feed.
const NOISE_KIB: [u64; 3] = [3 << 10; 3];
const NOISE_SOCKET_COUNT: usize = 10;
/// A node returns freed memory three seconds after its work.
const RETURN_TIME: Duration = Duration::from_secs(10);
/// A node cannot return the free ends of further arenas, and their number follows the machine's cores.
const TUNABLES: &str = "glibc.malloc.arena_max=1";
/// Small caches and short expiries. No broker is fenced for being slow or paused.
const PROPERTIES: [&str; 8] = [
    "'coordinator.store.memory.bytes' = 2097152",
    "'max.incremental.fetch.session.cache.slots' = 50",
    "'broker.session.timeout.ms' = 1200000",
    "'group.initial.rebalance.delay.ms' = 0",
    "'group.streams.initial.rebalance.delay.ms' = 0",
    "'producer.id.expiration.ms' = 2000",
    "'transactional.id.expiration.ms' = 2000",
    "'log.segment.delete.delay.ms' = 0",
];
