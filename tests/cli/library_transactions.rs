//! The client's transactional producer and `thalweg txn`, against a node of ours or, with `BROKERS=host:port`, Kafka.

use std::collections::BTreeMap;
use std::pin::pin;
use std::process::Command;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use thalweg_client::consumer::topic_partition;
use thalweg_client::{
    Acks, Client, ClientConfig, Consumer, ConsumerConfig, ErrorCode, GroupMetadata, NewTopic, Offset, OffsetReset,
    Producer, ProducerConfig, ProducerRecord, StartAt, TopicPartition, TransactionConfig, TransactionError,
    TransactionalProducer,
};
use thalweg_tests::node::binary;
use thalweg_tests::{Cli, DEADLINE, Target, target, unique, until, until_async, until_value};

/// A topic with two partitions. Its name is also the transactional id and the group id.
struct Fixture {
    target: Arc<Target>,
    client: Client,
    cli: Cli,
    name: String,
    is_v2: bool,
}

impl Fixture {
    async fn new(is_v2: bool) -> Fixture {
        let target = target();
        let client = Client::connect(ClientConfig::new(target.addr())).await.unwrap();
        // The suffix keeps one name from being the start of another, which `txn list` would match.
        let name = format!("{}x", unique("txn"));
        client
            .admin()
            .create_topic(&NewTopic::new(&name).partitions(2).config("max.message.bytes", "2000"))
            .await
            .unwrap();
        Fixture { cli: Cli::at(target.addr()), target, client, name, is_v2 }
    }

    async fn for_both_protocols() -> [Fixture; 2] {
        [Fixture::new(false).await, Fixture::new(true).await]
    }

    async fn producer(&self) -> TransactionalProducer {
        self.producer_named(&self.name).await
    }

    async fn producer_named(&self, id: &str) -> TransactionalProducer {
        let config = TransactionConfig::new(id).timeout(Duration::from_secs(600));
        let config = if self.is_v2 { config } else { config.protocol_v1() };
        let producer = TransactionalProducer::init(&self.client, config, ProducerConfig::default()).await.unwrap();
        assert_eq!(producer.uses_protocol_v2(), self.is_v2);
        producer
    }

    fn record(&self, partition: i32, value: &str) -> ProducerRecord {
        ProducerRecord::new(&self.name).partition(partition).value(value.to_owned())
    }

    fn tp(&self, partition: i32) -> TopicPartition {
        topic_partition(&self.name, partition).unwrap()
    }

    /// Begins a transaction and writes `value` to both partitions.
    async fn open(&self, producer: &mut TransactionalProducer, value: &str) {
        producer.begin().unwrap();
        for partition in [0, 1] {
            producer.send(self.record(partition, value)).await.unwrap();
        }
        producer.flush().await.unwrap();
    }

    async fn commit(&self, producer: &mut TransactionalProducer, value: &str) {
        self.open(producer, value).await;
        producer.commit().await.unwrap();
    }

    /// The sorted values that a `read_committed` consumer gets once all markers are written.
    fn committed(&self) -> Vec<String> {
        until("no transaction is open", || self.cli.json(&format!("txn list {} --open", self.name))[0].is_null());
        let printed = self.cli.ok(&format!("topic consume {} --committed -e", self.name)).out;
        let mut values: Vec<String> = printed.lines().map(str::to_owned).collect();
        values.sort();
        values
    }

    fn consumer(&self) -> Consumer {
        let config = ConsumerConfig {
            auto_commit: None,
            heartbeat_interval: Duration::from_millis(20),
            ..ConsumerConfig::group(&self.name).offset_reset(OffsetReset::Earliest)
        };
        Consumer::new(&self.client, config).unwrap()
    }
}

/// On a single-threaded runtime no response can arrive during the one poll.
fn start_and_cancel(call: impl Future) {
    assert!(pin!(call).poll(&mut Context::from_waker(Waker::noop())).is_pending());
}

#[tokio::test]
async fn consume_and_export_skip_aborted_records_and_end_at_a_marker() {
    for fixture in Fixture::for_both_protocols().await {
        let mut producer = fixture.producer().await;
        for value in ["a", "b"] {
            producer.begin().unwrap();
            producer.send(fixture.record(0, "unsent")).await.unwrap();
            producer.abort().await.unwrap();
            fixture.commit(&mut producer, value).await;
            fixture.open(&mut producer, "aborted").await;
            producer.abort().await.unwrap();
        }
        assert_eq!(fixture.committed(), ["a", "a", "b", "b"]);
        let Fixture { cli, name, .. } = &fixture;
        assert_eq!(cli.ok(&format!("topic consume {name} -p 0 -e")).out, "a\nb\n");
        assert_eq!(cli.ok(&format!("topic consume {name} -p 0 -e --uncommitted")).out, "a\naborted\nb\naborted\n");
        let files = cli.ok(&format!("export {name} -G {name} --format json --dir {}", cli.home().display())).out;
        let rows: String = files.lines().map(|path| std::fs::read_to_string(path).unwrap()).collect();
        assert!(rows.lines().count() == 4 && !rows.contains("aborted"), "{rows}");
    }
}

/// Method: one record is refused by the broker and one by the client; the application ignores both errors.
#[tokio::test]
async fn a_transaction_with_a_failed_record_cannot_commit() {
    for fixture in Fixture::for_both_protocols().await {
        let mut producer = fixture.producer().await;
        for bad in [fixture.record(0, &"x".repeat(3000)), fixture.record(2, "x")] {
            fixture.open(&mut producer, "aborted").await;
            let _ = producer.send(bad).await;
            for _ in 0..2 {
                assert!(matches!(producer.commit().await, Err(TransactionError::Abortable(_))));
            }
            producer.abort().await.unwrap();
        }
        // These fit only after their batch is split.
        producer.begin().unwrap();
        for _ in 0..5 {
            producer.send(fixture.record(0, &"y".repeat(900))).await.unwrap();
        }
        producer.commit().await.unwrap();
        assert_eq!(fixture.committed(), vec!["y".repeat(900); 5]);
    }
}

#[tokio::test]
async fn a_fenced_producer_commits_nothing_and_leaves_its_successor_alone() {
    for fixture in Fixture::for_both_protocols().await {
        let mut committing = fixture.producer().await;
        fixture.open(&mut committing, "zombie").await;
        let mut writing = fixture.producer().await;
        fixture.open(&mut writing, "zombie").await;
        let mut successor = fixture.producer().await;
        fixture.open(&mut successor, "a").await;
        let result = committing.commit().await;
        assert!(matches!(result, Err(TransactionError::Fatal { may_have_committed: false, .. })), "{result:?}");
        writing.send(fixture.record(0, "zombie")).await.unwrap();
        assert!(writing.commit().await.is_err());
        assert!(matches!(writing.abort().await, Err(TransactionError::Fatal { .. })));
        successor.commit().await.unwrap();
        assert_eq!(fixture.committed(), ["a", "a"]);
    }
}

#[tokio::test]
async fn cancelled_calls_never_commit_part_of_a_transaction() {
    for fixture in Fixture::for_both_protocols().await {
        let mut producer = fixture.producer().await;
        fixture.open(&mut producer, "a").await;
        start_and_cancel(producer.commit());
        assert!(matches!(producer.abort().await, Err(TransactionError::InvalidState(_))));
        producer.commit().await.unwrap();

        fixture.open(&mut producer, "aborted").await;
        let offsets = BTreeMap::from([(fixture.tp(0), Offset(1))]);
        start_and_cancel(producer.send_offsets(&offsets, &GroupMetadata::without_member(&fixture.name)));
        assert!(matches!(producer.commit().await, Err(TransactionError::Abortable(_))));
        start_and_cancel(producer.abort());
        assert!(producer.commit().await.is_err());
        producer.abort().await.unwrap();
        fixture.commit(&mut producer, "b").await;
        assert_eq!(fixture.committed(), ["a", "a", "b", "b"]);
    }
}

#[tokio::test]
async fn an_offset_in_an_open_transaction_delays_only_its_own_partition() {
    for fixture in Fixture::for_both_protocols().await {
        let mut producer = fixture.producer().await;
        fixture.commit(&mut producer, "a").await;
        fixture.commit(&mut producer, "b").await;
        let mut consumer = fixture.consumer();
        consumer.assign([0, 1].map(|partition| (fixture.tp(partition), StartAt::Committed))).unwrap();
        producer.begin().unwrap();
        producer.send_offsets(&[(fixture.tp(0), Offset(2))].into(), &consumer.group_metadata().unwrap()).await.unwrap();
        assert_eq!(consumer.poll(DEADLINE).await.unwrap().unwrap().tp, fixture.tp(1));
        assert_eq!(consumer.position(&fixture.tp(0)), None);
        consumer.pause(&fixture.tp(1)).unwrap();
        producer.commit().await.unwrap();
        assert_eq!(consumer.poll(DEADLINE).await.unwrap().unwrap().first_offset(), Offset(2));
    }
}

#[tokio::test]
async fn an_expelled_member_cannot_commit_offsets_in_a_transaction() {
    let fixture = Fixture::new(true).await;
    let mut producer = fixture.producer().await;
    fixture.commit(&mut producer, "a").await;
    let mut consumer = fixture.consumer();
    consumer.subscribe([&fixture.name]).unwrap();
    assert!(consumer.group_metadata().is_err());
    consumer.poll(DEADLINE).await.unwrap().unwrap();
    fixture
        .client
        .admin()
        .commit_group_offsets_live(&fixture.name, &[(fixture.tp(0), Offset(0))].into())
        .await
        .unwrap();
    until_async("the member notices", async || consumer.generation_id().is_none()).await;
    producer.begin().unwrap();
    let result = producer.send_offsets(&consumer.positions(), &consumer.group_metadata().unwrap()).await;
    assert!(matches!(result, Err(TransactionError::Abortable(_))), "{result:?}");
    producer.abort().await.unwrap();
}

#[tokio::test]
async fn a_timeout_over_the_maximum_names_the_property() {
    let fixture = Fixture::new(true).await;
    let config = TransactionConfig::new(&fixture.name).timeout(Duration::MAX);
    let error = TransactionalProducer::init(&fixture.client, config, ProducerConfig::default()).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::InvalidTransactionTimeout));
    assert!(error.to_string().contains("transaction.max.timeout.ms"), "{error}");
}

/// Goal: Produce 13, which names topics by id, loses no record after the id has changed.
#[tokio::test(flavor = "multi_thread")]
async fn producers_continue_in_a_recreated_topic() {
    for acks in [Acks::None, Acks::All] {
        let fixture = Fixture::new(true).await;
        let Fixture { cli, name, client, .. } = &fixture;
        let config = ProducerConfig { acks, idempotent: acks == Acks::All, ..ProducerConfig::default() };
        let producer = Producer::new(client, config).unwrap();
        for value in ["old", "new"] {
            cli.ok(&format!("topic delete {name}"));
            cli.ok(&format!("topic create {name}"));
            producer.send(fixture.record(0, value)).await.unwrap().wait().await.unwrap();
            until("the committed value", || cli.ok(&format!("topic consume {name} -e")).out.trim() == value);
        }
    }
}

#[tokio::test]
async fn abort_changes_nothing_without_an_open_transaction_and_a_confirmation() {
    let fixture = Fixture::new(true).await;
    let Fixture { cli, name, client, .. } = &fixture;
    assert_eq!(cli.run(&format!("txn abort {name} --yes")).code, 3);
    assert_eq!(cli.run(&format!("txn describe {name}")).code, 3);
    let mut producer = fixture.producer().await;
    assert_eq!(cli.run(&format!("txn abort {name} --yes")).code, 1);
    fixture.open(&mut producer, "a").await;
    assert_eq!(cli.run(&format!("txn abort {name}")).code, 2);
    let earlier = client.admin().describe_transaction(name).await.unwrap();
    producer.commit().await.unwrap();

    fixture.open(&mut producer, "aborted").await;
    assert_eq!(client.admin().abort_transaction(&earlier).await, Ok(false));
    let described = &cli.json(&format!("txn describe {name}"))[0];
    assert_eq!(described["state"], "Ongoing");
    assert_eq!(described["partitions"][1]["first_offset"], 2);
    for format in ["table", "json"] {
        let some = cli.run(&format!("txn describe missing {name} --format {format}"));
        assert!(some.code == 3 && some.out.contains("Ongoing") && some.err.contains("missing"), "{}", some.err);
    }
    assert_eq!(cli.json(&format!("txn abort {name} --yes"))["transactional_id"], name.as_str());
    assert!(matches!(producer.commit().await, Err(TransactionError::Fatal { .. })));
    assert_eq!(fixture.committed(), ["a", "a"]);
}

/// Method: the commit starts at different moments during the abort. Either may win.
#[tokio::test]
async fn an_abort_that_loses_against_the_commit_says_so() {
    let fixture = Fixture::new(true).await;
    let admin = fixture.client.admin();
    for delay_ms in 0..8 {
        let mut producer = fixture.producer().await;
        fixture.open(&mut producer, "a").await;
        let described = admin.describe_transaction(&fixture.name).await.unwrap();
        let (aborted, committed) = tokio::join!(admin.abort_transaction(&described), async {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            producer.commit().await
        });
        assert_eq!(aborted.unwrap(), committed.is_err());
    }
}

/// Method: the ids look like a flag, shell syntax and terminal escapes; the printed commands run in bash.
#[tokio::test]
async fn doctor_prints_the_command_that_aborts_a_blocking_transaction() {
    let fixture = Fixture::new(false).await;
    let Fixture { cli, name, .. } = &fixture;
    let ids = [format!("--{name} it's $(false)"), format!("{name}\n\u{1b}[2J'é\\")];
    for (partition, id) in (0..).zip(&ids) {
        let mut producer = fixture.producer_named(id).await;
        producer.begin().unwrap();
        producer.send(fixture.record(partition, "aborted")).await.unwrap();
        producer.flush().await.unwrap();
    }
    assert_eq!(cli.json(&format!("txn list {name}"))[1]["transactional_id"], ids[1]);
    assert!(!cli.ok("txn list").out.contains('\u{1b}'));
    for partition in [0, 1] {
        let place = format!("{name}-{partition} at offset 0");
        let report =
            until_value("doctor names the partition", || cli.run("doctor").out, |report| report.contains(&place));
        assert!(!report.contains('\u{1b}'));
        let remedy = report.lines().skip_while(|line| !line.contains(&place)).nth(1).unwrap();
        assert!(remedy.contains(fixture.target.addr()), "{remedy}");
        let command = remedy.split('`').nth(1).unwrap().replacen("thalweg txn abort", "\"$0\" txn abort --yes", 1);
        let output = Command::new("bash").args(["-c", &command]).arg(binary()).output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
    }
    assert!(fixture.committed().is_empty());
}
