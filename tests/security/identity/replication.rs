//! Follower fetches need the follower's certificate.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::ReplicaState;
use kafka_protocol::messages::{FetchRequest, FetchResponse, RequestHeader};
use kafka_protocol::protocol::{Decodable, Encodable};
use prost::Message;
use rustls::{ClientConnection, StreamOwned};
use thalweg_client::{Acknowledge, Client, ClientConfig, ShareConfig, ShareConsumer};
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1;
use thalweg_security::subject::Subject;
use thalweg_tests::{Cli, Conn, DEADLINE, ErrorCode, until};
use tonic::Code;

use crate::identity::fixture::{Node, Site, WITH_CA, broker, coordinator};
use crate::identity::grpc::{self, Caller};

#[test]
fn a_joined_broker_replicates_without_a_plaintext_listener() {
    let site = Site::new();
    let (mut first, mut second) = (site.node("1"), site.node("2"));
    (first.protocol, second.protocol) = ("SSL", "SSL");
    first.start(WITH_CA);
    second.start(&format!("--roles broker {}", site.join_flags(&first)));
    let flags = format!("-b {} --tls-ca {}", first.kafka, site.path("ca/ca.pem"));
    expect_replication("t", &flags);
    assert!(!second.has_ca_key());
}

#[tokio::test]
async fn a_broker_certificate_allows_dead_letters_and_share_group_counts() {
    let site = Site::new();
    let acls = "--set authorizer.enable=true --set super.users=User:ANONYMOUS";
    let first = site.start("1", &format!("{WITH_CA} {acls}"));
    let _second = site.start("2", &format!("--roles broker {} {acls}", site.join_flags(&first)));
    expect_replication("t", &format!("-b {}", first.kafka));
    let cli = Cli::at(&first.kafka);
    cli.ok("topic create dlq.t -p 1 -c errors.deadletterqueue.group.enable=true");
    cli.ok("group alter g --set errors.deadletterqueue.topic.name=dlq.t --set share.auto.offset.reset=earliest");
    let client = Client::connect(ClientConfig::new(&first.kafka)).await.unwrap();
    let (mut worker, mut count) = (ShareConsumer::new(&client, ShareConfig::new("g", ["t"])).unwrap(), 0);
    while count < 2 {
        let records = worker.poll(DEADLINE).await.unwrap();
        assert!(!records.is_empty());
        records.iter().for_each(|record| worker.acknowledge(record, Acknowledge::Reject));
        count += records.len();
    }
    worker.close().await.unwrap();
    until("both leaders report their letters", || {
        let described = cli.json("group describe g").to_string();
        described.contains(r#""dead_lettered":2"#) && !described.contains("did not report")
    });
}

#[test]
fn brokers_replicate_at_every_step_from_open_to_required() {
    let site = Site::new();
    site.provide("second", &site.issue(&broker(2)));
    let mut first = site.start("1", "");
    let broker_only = format!("--roles broker --coordinators {}", first.grpc);
    let mut second = site.start("2", &broker_only);
    let flags = format!("-b {}", first.kafka);
    for mode in ["optional", "required"] {
        second.stop();
        second.start(&format!("{broker_only} --set node.tls.dir=second --set node.authentication={mode}"));
        expect_replication(&format!("{mode}-1"), &flags);
        first.stop();
        first.start(&format!("{WITH_CA} --set node.authentication={mode}"));
        expect_replication(&format!("{mode}-2"), &flags);
    }
}

#[test]
fn only_its_own_certificate_lets_a_broker_follow_and_a_removal_closes_its_connections() {
    let site = Site::new();
    let first = site.start("1", &format!("{WITH_CA} --set super.users=User:ANONYMOUS"));
    let mut second = site.start("2", &format!("--roles broker {}", site.join_flags(&first)));
    let own = site.presenting(second.certificate());
    second.stop();

    let denied = ErrorCode::ClusterAuthorizationFailed.code();
    assert_eq!(fetch_as_2(&mut TcpStream::connect(&first.kafka).unwrap()).unwrap(), denied);
    assert_eq!(fetch_as_2(&mut connect(&first, &site.tls(&broker(3)))).unwrap(), denied);
    let foreign = site.presenting(Site::new().issue(&broker(2)));
    for tls in [foreign, site.tls(&Subject::client("broker-2")), site.tls(&coordinator(2))] {
        fetch_as_2(&mut connect(&first, &tls)).unwrap_err();
    }
    let mut fetching = connect(&first, &own);
    assert_eq!(fetch_as_2(&mut fetching).unwrap(), ErrorCode::StaleBrokerEpoch.code(), "the handler sees it");
    let caller = Caller::Certified(Arc::clone(&own));
    let subscription = v1::FeedRequest { broker_id: 2, ..Default::default() }.encode_to_vec();
    let mut feed = caller.call(&first, "Registry/Feed", subscription.clone()).unwrap();
    assert!(grpc::next(&mut feed).is_some());

    until("the broker is removed", || Cli::at(&first.kafka).run("broker remove 2").code == 0);
    until("the feed ends", || grpc::next(&mut feed).is_none());
    assert!(matches!(fetching.read(&mut [0]).map_err(|error| error.kind()), Ok(0) | Err(ErrorKind::UnexpectedEof)));
    fetch_as_2(&mut connect(&first, &own)).unwrap_err();
    first.until_logged("INFO audit: event=\"login_failed\"");
    fetch_as_2(&mut connect(&first, &site.tls(&coordinator(7)))).unwrap_err();
    first.until_logged("is for coordinator/7");
    assert!(first.log().lines().any(|line| line.contains(" WARN ") && line.contains("is for coordinator/7")));
    assert_eq!(caller.code(&first, "Registry/Feed", subscription), Code::PermissionDenied);
    assert_eq!(caller.code(&first, "Certificates/Renew", Vec::new()), Code::PermissionDenied);
    second.spawn("--roles broker");
    second.expect_removal("certificate of broker 2 is revoked");
}

#[test]
fn only_a_certificate_gets_past_the_limits_on_clients() {
    let site = Site::new();
    let first = site.start("1", &format!("{WITH_CA} --set max.connections=0"));
    let tls = site.tls(&broker(2));
    until("a broker is served", || fetch_as_2(&mut connect(&first, &tls)).is_ok());
    let mut posing = Conn::open(&first.kafka);
    posing.send_bytes_anyway(b"\0\0\0\x1a\0\x12\0\0\0\0\0\x01\0\x10thalweg-follower");
    posing.expect_closed();
}

/// Each of two brokers leads a partition, and a write needs both.
fn expect_replication(topic: &str, flags: &str) {
    let cli = Cli::nowhere();
    let create = format!("topic create {topic} -p 2 -r 2 -c min.insync.replicas=2 {flags}");
    until("both brokers take replicas", || {
        let ran = cli.run(&create);
        assert_ne!(ran.code, 2, "{ran:?}");
        ran.code == 0
    });
    for partition in 0..2 {
        cli.ok_with(&format!("topic produce {topic} --partition {partition} {flags}"), &vec![b'x'; 300_000]);
    }
}

fn connect(node: &Node, tls: &NodeTls) -> StreamOwned<ClientConnection, TcpStream> {
    let mut tcp = TcpStream::connect(&node.kafka).unwrap();
    tcp.set_read_timeout(Some(DEADLINE)).unwrap();
    tcp.write_all(&[0xfe]).unwrap();
    StreamOwned::new(
        ClientConnection::new(Arc::clone(&tls.keys().client), thalweg_node_tls::server_name()).unwrap(),
        tcp,
    )
}

/// The response's error code.
fn fetch_as_2(stream: &mut (impl Read + Write)) -> io::Result<i16> {
    let mut frame = Vec::new();
    RequestHeader::default().with_request_api_key(1).with_request_api_version(15).encode(&mut frame, 2).unwrap();
    let follower = ReplicaState::default().with_replica_id(2.into());
    FetchRequest::default().with_replica_state(follower).with_session_epoch(0).encode(&mut frame, 15).unwrap();
    stream.write_all(&[&(frame.len() as u32).to_be_bytes()[..], &frame].concat())?;
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut response = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut response)?;
    Ok(FetchResponse::decode(&mut Bytes::from(response).slice(5..), 15).unwrap().error_code)
}
