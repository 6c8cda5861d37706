//! What the other brokers do for the consumers of one that dies without closing its connections.

use kafka_protocol::messages::FetchRequest;
use thalweg_tests::calls::{Fetch, metadata, name_library, topic_id};
use thalweg_tests::{Cluster, Conn, until};

/// Goal: a waiting fetch of an affected topic ends with one error that makes clients fetch metadata, if their library gains from it.
/// Method: a broker is paused while consumers with and without a session wait at the other one, for longer than the test may take.
#[test]
fn a_survivor_prompts_each_reader_of_an_affected_topic_once() {
    let cluster = Cluster::start(2, &["broker.session.timeout.ms = 5000", "broker.heartbeat.interval.ms = 300"]);
    cluster.cli().ok("topic create affected -p 2 -r 2");
    cluster.cli().ok("topic create spared -p 1 -r 2");
    cluster.until_applied();
    let survivor = cluster.until_led("spared");
    let open_as = |library: Option<&str>| {
        let mut conn = Conn::open(cluster.addrs().split(',').nth(survivor).unwrap());
        library.inspect(|name| name_library(&mut conn, name));
        conn
    };
    let open = || open_as(Some("librdkafka"));
    let topics = metadata(&mut open(), 9, Some(&["affected", "spared"]), false).topics;
    let led = topics[0].partitions.iter().find(|one| one.leader_id == topics[1].partitions[0].leader_id);
    let (id, partitions) = (topic_id(&mut open(), "affected"), [(led.unwrap().partition_index, 0)]);

    let is_served = |conn: &mut Conn| {
        Fetch::default().call(conn, "affected", &partitions).responses[0].partitions[0].error_code == 0
    };
    until("the partition is served", || is_served(&mut open()));
    let mut bystander = open();
    Fetch::default().one(&mut bystander, "spared", 0);
    let mut unprompted = [None, Some("sarama"), Some("unknown")].map(open_as);
    assert!(unprompted.iter_mut().all(is_served));
    let readers = [(-1, -1), (0, 1)].map(|(session_epoch, next_epoch)| {
        let (mut conn, first) = (open(), Fetch { version: 16, session_epoch, ..Fetch::default() });
        let session_id = first.call(&mut conn, "affected", &partitions).session_id;
        let waiting = Fetch { max_wait_ms: 600_000, session_id, session_epoch: next_epoch, ..first };
        (conn.send(16, &waiting.request("affected", id, &partitions)), conn)
    });
    cluster.pause(1 - survivor);

    for (request, mut conn) in readers {
        let response = conn.receive::<FetchRequest>(16, request);
        let prompt = &response.responses[0].partitions[0];
        assert_eq!((prompt.error_code, prompt.current_leader.leader_id.0), (6, -1));
        assert_eq!(metadata(&mut conn, 9, Some(&[]), false).brokers.len(), 1);

        // This wait is cut short too, so that the consumer can add the partition that has moved.
        for mut conn in [conn, open()] {
            let next = Fetch { max_wait_ms: 600_000, ..Fetch::default() }.call(&mut conn, "affected", &partitions);
            assert_eq!(next.responses[0].partitions[0].error_code, 0);
        }
    }
    assert_eq!(Fetch::default().one(&mut bystander, "spared", 0).error_code, 0);
    assert_eq!(unprompted.each_mut().map(is_served), [true; 3]);
    cluster.resume(1 - survivor);
}
