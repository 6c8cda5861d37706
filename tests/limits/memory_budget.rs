//! A node fits its buffers to its memory.

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use thalweg_tests::Node;
use thalweg_tests::calls::{metadata, text};

#[test]
fn defaults_follow_the_budget_and_a_setting_wins() {
    let Some(node) = Node::own(&["node.memory.bytes=256MiB", "log.cleaner.dedupe.buffer.size=200000000"]) else {
        return;
    };
    let mut conn = node.conn();
    let id = metadata(&mut conn, 9, None, false).brokers[0].node_id.0.to_string();
    let broker = DescribeConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name(text(&id))
        .with_configuration_keys(None);
    let configs =
        conn.call(4, &DescribeConfigsRequest::default().with_resources(vec![broker])).results.remove(0).configs;
    let value = |name: &str| configs.iter().find(|config| config.name.as_str() == name).unwrap().value.clone().unwrap();
    assert_eq!(value("queued.max.request.bytes").as_str(), "33554432");
    assert_eq!(value("log.cleaner.dedupe.buffer.size").as_str(), "200000000");

    let files = std::fs::read_dir(node.data_dir().join("coordinator/db")).unwrap().map(|file| file.unwrap().path());
    let options = files.filter(|path| path.to_string_lossy().contains("OPTIONS-")).max().unwrap();
    assert!(std::fs::read_to_string(options).unwrap().contains(" write_buffer_size=2097152\n"));

    conn.send_bytes(&(65_i32 << 20).to_be_bytes());
    conn.expect_closed();
}
