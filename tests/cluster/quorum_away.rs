//! Brokers whose only coordinator is down (REPLICATION B10).

use thalweg_tests::calls::{Fetch, list_offset, metadata, produce, produce_request};
use thalweg_tests::{Batch, Cluster, Conn, ErrorCode, until, until_value};

/// Goal: a replicated partition serves on, and says nothing that a successor could contradict. Method: at the end a paused
/// follower, whose last grant still stands, takes the place of one that has been elected.
#[test]
fn a_leader_serves_while_its_followers_grant_it() {
    let mut cluster =
        Cluster::start(2, &["'broker.heartbeat.interval.ms' = 200", "'broker.session.timeout.ms' = 4000"]);
    cluster.cli().ok("topic create t -p 1 -r 2");
    cluster.cli().ok("topic create alone -p 2 -r 1");
    cluster.until_in_sync("t", 2);
    let leader = cluster.until_led("t");
    let mut conn = Conn::open(cluster.addrs().split(',').nth(leader).unwrap());
    let batch = || Batch::values(&["a"]).encode();
    let refused = ErrorCode::NotLeaderOrFollower.code();

    cluster.kill_coordinator(0);
    until("the lease ends", || cluster.http_get(leader, "/metrics").contains("\nthalweg_fenced 1"));

    let written = until_value("a write", || produce(&mut conn, "t", batch()), |answer| answer.error_code == 0);
    let end = written.base_offset + 1;
    assert_eq!(until_value("the end", || list_offset(&mut conn, "t", 0, -1), |answer| answer.0 == 0).1, end);
    let mut fetch = |offset| {
        until_value("a fetch", || Fetch::default().one(&mut conn, "t", offset), |answer| answer.error_code != refused)
    };
    assert!(fetch(0).records.is_some_and(|records| !records.is_empty()));
    assert_eq!(fetch(end + 1).error_code, ErrorCode::OffsetNotAvailable.code());
    assert_eq!(Fetch { version: 10, ..Fetch::default() }.one(&mut conn, "t", end + 1).error_code, refused);
    assert_eq!([0, 1].map(|partition| list_offset(&mut conn, "alone", partition, -1).0), [refused; 2]);
    until("it names itself", || metadata(&mut conn, 9, Some(&["t"]), false).topics[0].partitions[0].error_code == 0);
    until("it is ready", || !cluster.http_get(leader, "/health/ready").contains("not serving"));

    cluster.pause(1 - leader);
    let answer = conn.call(9, &produce_request(1, "t", &[(0, Some(batch()))]).with_timeout_ms(200));
    assert_ne!(answer.responses[0].partition_responses[0].error_code, 0, "acks=1 needs the follower");
    assert_eq!(list_offset(&mut conn, "t", 0, -1).0, refused);
    until("the grant expires", || Fetch::default().one(&mut conn, "t", 0).error_code == refused);
    assert!(cluster.http_get(leader, "/health/ready").contains("not serving"));
}
