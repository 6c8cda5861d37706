//! The error codes that older request versions get after an election.

use thalweg_tests::calls::{list_offset_at, produce_request};
use thalweg_tests::{Batch, Cluster, until};

/// Method: the high watermark cannot reach the new epoch while too few replicas are in sync.
#[test]
fn a_leader_that_does_not_know_the_latest_offset_is_not_available_before_version_5() {
    let mut cluster = Cluster::start(2, &[]);
    cluster.cli().ok("topic create t -p 1 -r 2 -c min.insync.replicas=2");
    cluster.until_in_sync("t", 2);
    let leader = cluster.until_led("t");
    cluster.stop(1 - leader);
    cluster.until_in_sync("t", 1);
    let request = produce_request(1, "t", &[(0, Some(Batch::values(&["a"]).encode()))]);
    assert_eq!(cluster.conn().call(9, &request).responses[0].partition_responses[0].error_code, 0);
    cluster.stop(leader);
    cluster.restart(leader);

    let code = |version| list_offset_at(&mut cluster.conn(), version, "t", 0, -1).0;
    until("the broker leads again", || code(5) == 78);
    assert_eq!([1, 4, 5].map(code), [5, 5, 78]);
}
