//! What the jobs work on. N counts up to the size.
//!
//! | name | what it is |
//! |---|---|
//! | `wide`, `keyed`, `letters` | topics of that many partitions; `keyed` is compacted, and `letters` has dead letters |
//! | `t-N`, `k-N` | topics of one partition; `t-N` has a schema and an open transaction, and `k-N` is compacted |
//! | `behind`, `all` | groups that lag in each partition of `wide`, and of all but the compacted topics |
//! | `g-N` | groups that lag in `t-N` and in one partition of `wide`; every other one is paused |
//! | `queue`, `q-N`, `failing` | share groups of `wide`, of `t-N`, and with a failed job in each `t-N` |

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use thalweg_client::admin::{Admin, ConfigChange, ConfigResource};
use thalweg_client::consumer::topic_partition;
use thalweg_client::{Acknowledge, Client, ClientConfig, NewTopic, Offset, ShareConfig, ShareConsumer, TopicPartition};
use thalweg_inspect::pause::PauseOrder;
use thalweg_tests::calls::produce_request;
use thalweg_tests::transaction::Producer;
use thalweg_tests::{Batch, Conn, DEADLINE, Node, Record, registry, until};

/// Returns the transactional ids.
pub(super) fn cluster(node: &Node, size: i32, record_count: usize) -> Vec<String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let client = runtime.block_on(Client::connect(ClientConfig::new(node.addr()))).unwrap();
    let (admin, mut conn) = (client.admin(), node.conn());
    runtime.block_on(create_topics(&admin, size));
    write_records(&mut conn, size, record_count);
    runtime.block_on(create_groups(&admin, size));
    runtime.block_on(fail_jobs(&client, size));

    let open_transaction = |number| {
        let (topic, producer) = (format!("t-{number}"), Producer::new(&mut conn));
        registry::register(&node.registry_url(), &format!("{topic}-value"), &format!("R{number}"));
        assert_eq!(producer.add(&mut conn, 3, &topic, &[0]), [0]);
        assert_eq!(producer.send(&mut conn, 9, &topic, 0, "open"), 0);
        producer.name.to_string()
    };
    (0..size).map(open_transaction).collect()
}

/// Records to produce, and definitions of things that are new, then changed, and then gone.
pub(super) fn files(dir: &Path, size: i32) {
    let write = |name: &str, text: &str| fs::write(dir.join(name), text).unwrap();
    let each = |entry: &str| String::from_iter((0..size).map(|number| entry.replace('N', &format!("new-{number}"))));
    for (prefix, count) in [("", 1), ("changed-", 2)] {
        let topic = format!("  N: {{partitions: {count}, config: {{retention.ms: {}d}}}}\n", 3 - count);
        write(&format!("{prefix}topics.yaml"), &format!("topics:\n{}", each(&topic)));
        let sections = [
            ("groups", format!("  N: {{config: {{share.retry.delay.ms: {count}}}}}\n")),
            ("users", "  N: {password-file: password}\n".to_owned()),
            ("quotas", format!("- {{user: N, fetch: {count}MiB}}\n")),
        ];
        let sections = sections.map(|(section, entry)| format!("{section}:\n{}", each(&entry)));
        write(&format!("{prefix}rules.yaml"), &sections.concat());
    }
    write("limits.yaml", &format!("limits:\n{}", each("  N: {prefixes: N., partitions: 10}\n")));
    write("password", "a-long-password");
    write("no-topics.yaml", "managed: {prefixes: new-}");
    write("no-rules.yaml", "managed: {prefixes: new-, users: new-*}");
    write("lines", &each("N:value\n").repeat(10));
}

async fn create_topics(admin: &Admin, size: i32) {
    let mut counts = Vec::from(["wide", "keyed", "letters"].map(|name| (name.to_owned(), size)));
    counts.extend((0..size).flat_map(|number| ["t", "k"].map(|kind| (format!("{kind}-{number}"), 1))));
    let topics = Vec::from_iter(counts.iter().map(|(name, count)| {
        let policy = if name.starts_with('k') { "compact" } else { "delete" };
        let configs = [("cleanup.policy".to_owned(), policy.to_owned())].into();
        NewTopic { partition_count: Some(*count), configs, ..NewTopic::new(name) }
    }));
    for created in admin.create_topics(&topics).await {
        created.unwrap();
    }
}

fn write_records(conn: &mut Conn, size: i32, record_count: usize) {
    let records = |count| Vec::from_iter((0..count).map(|number| Record::keyed("k", &format!("{number:0100}"))));
    let letter = |topic: &str, partition: i32| {
        let origin = [("topic", topic.to_owned()), ("partition", partition.to_string()), ("offset", "0".to_owned())];
        let headers = origin.map(|(key, value)| (format!("__dlq.errors.{key}"), Some(value.into()))).into();
        Record { value: None, headers, ..Record::of("") }
    };
    let mut topics = Vec::new();
    let mut add = |topic: &str, batches: Vec<Vec<Record>>| {
        let partitions = Vec::from_iter((0..).zip(batches.into_iter().map(|one| Some(Batch::of(one).encode()))));
        topics.extend(produce_request(-1, topic, &partitions).topic_data);
    };
    add("wide", (0..size).map(|_| records(record_count)).collect());
    add("keyed", (0..size).map(|_| records(2)).collect());
    add("letters", (0..size).map(|number| vec![letter("wide", number), letter(&format!("t-{number}"), 0)]).collect());
    (0..size).for_each(|number| ["t", "k"].iter().for_each(|kind| add(&format!("{kind}-{number}"), vec![records(2)])));

    // Only the partitions that did not serve yet are sent again.
    let mut request = produce_request(-1, "wide", &[]).with_timeout_ms(60_000).with_topic_data(topics);
    until("each partition has records", || {
        let responses = conn.call(9, &request).responses;
        let responses = BTreeMap::from_iter(responses.iter().map(|topic| (&topic.name, &topic.partition_responses)));
        request.topic_data.retain_mut(|topic| {
            let failed = responses[&topic.name].iter().filter(|one| one.error_code != 0);
            let failed = Vec::from_iter(failed.map(|one| one.index));
            topic.partition_data.retain(|one| failed.contains(&one.index));
            !failed.is_empty()
        });
        request.topic_data.is_empty()
    });
}

async fn create_groups(admin: &Admin, size: i32) {
    let at_1 = |partitions: &[TopicPartition]| BTreeMap::from_iter(partitions.iter().map(|tp| (tp.clone(), Offset(1))));
    let wide = Vec::from_iter((0..size).map(|number| topic_partition("wide", number).unwrap()));
    let own = Vec::from_iter((0..size).map(|number| topic_partition(&format!("t-{number}"), 0).unwrap()));
    admin.commit_group_offsets("behind", &at_1(&wide)).await.unwrap();
    admin.commit_group_offsets("all", &at_1(&[&wide[..], &own].concat())).await.unwrap();
    admin.set_share_offsets("queue", &at_1(&wide)).await.unwrap();
    admin.set_share_offsets("failing", &at_1(&own)).await.unwrap();
    for (number, (wide, own)) in wide.into_iter().zip(own).enumerate() {
        let group = format!("g-{number}");
        admin.commit_group_offsets(&group, &at_1(&[wide, own.clone()])).await.unwrap();
        admin.set_share_offsets(&format!("q-{number}"), &at_1(&[own])).await.unwrap();
        if number % 2 == 1 {
            thalweg_calls::change_group_pause(admin, &PauseOrder { group, ..PauseOrder::default() }).await.unwrap();
        }
    }
}

async fn fail_jobs(client: &Client, size: i32) {
    let changes = [("share.delivery.count.limit", "2"), ("share.retry.delay.ms", "0")];
    let changes = changes.map(|(key, value)| ConfigChange::Set(key.to_owned(), value.to_owned()));
    client.admin().alter_configs(&ConfigResource::Group("failing".to_owned()), &changes, false).await.unwrap();
    let config = ShareConfig::new("failing", (0..size).map(|number| format!("t-{number}")));
    let (mut worker, began, mut left_count) = (ShareConsumer::new(client, config).unwrap(), Instant::now(), 2 * size);
    while left_count > 0 {
        assert!(began.elapsed() < DEADLINE, "{left_count} deliveries are missing");
        for record in worker.poll(Duration::from_millis(100)).await.unwrap() {
            worker.acknowledge(&record, Acknowledge::Release);
            left_count -= 1;
        }
    }
    worker.close().await.unwrap();
}
