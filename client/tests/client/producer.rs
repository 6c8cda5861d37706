//! The producer while its topic changes, and what it reports.

use thalweg_client::{Isolation, OffsetSpec, Partitioner};

use super::*;

/// What a test changes and observes of the broker's only topic.
#[derive(Default)]
struct Topic {
    id: u8,
    /// 0 while the topic is deleted.
    partition_count: i32,
    written_count: i32,
    is_silent: bool,
}

async fn start(partition_count: i32) -> (Arc<Fake>, Arc<Mutex<Topic>>) {
    let topic = Arc::new(Mutex::new(Topic { id: 1, partition_count, ..Topic::default() }));
    let shared = Arc::clone(&topic);
    let fake = Fake::start(move |fake, header, body| match header.api {
        Api::Metadata => reply(header, &shared.lock().unwrap().describe(fake.metadata(header, body))),
        Api::Produce => shared.lock().unwrap().produce(header, body),
        _ => fake.default_reply(header, body),
    });
    (fake.await, topic)
}

impl Topic {
    fn describe(&self, mut metadata: MetadataResponse) -> MetadataResponse {
        for topic in &mut metadata.topics {
            let partition =
                |partition_index| MetadataResponsePartition { partition_index, ..topic.partitions[0].clone() };
            topic.partitions = (0..self.partition_count).map(partition).collect();
            topic.topic_id = TopicId([self.id; 16]);
            if self.partition_count == 0 {
                (topic.topic_id, topic.error_code) = (TopicId::ZERO, ErrorCode::UnknownTopicOrPartition.code());
            }
        }
        metadata
    }

    fn produce(&mut self, header: &Header, body: &Bytes) -> Reply {
        let request = ProduceRequest::decode_body(body, header.api_version).unwrap();
        let data = &request.topic_data[0];
        let is_known = [TopicId::ZERO, TopicId([self.id; 16])].contains(&data.topic_id);
        if !is_known || data.partition_data[0].index >= self.partition_count {
            return if request.acks == 0 {
                Reply::Close
            } else {
                produced(header, body, ErrorCode::UnknownTopicId, -1)
            };
        }
        self.written_count += batch_of(header, body).record_count;
        if request.acks == 0 || self.is_silent { Reply::Nothing } else { produced(header, body, ErrorCode::None, 0) }
    }
}

async fn producer(client: ClientConfig, config: ProducerConfig) -> Producer {
    Producer::new(&Client::connect(client).await.unwrap(), config).unwrap()
}

fn with_acks(acks: Acks) -> ProducerConfig {
    ProducerConfig { acks, idempotent: acks == Acks::All, create_topics: false, ..ProducerConfig::default() }
}

fn to_last_partition() -> Partitioner {
    Partitioner::custom(|_, topic| Some(topic.partition_count() - 1))
}

/// Sends a record and returns its partition.
async fn place(producer: &Producer, key: &'static str) -> Result<i32, ClientError> {
    Ok(producer.send(ProducerRecord::new("t").key(key)).await?.wait().await?.partition)
}

async fn until(is_done: impl AsyncFn() -> bool) {
    let waiting = async {
        while !is_done().await {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), waiting).await.unwrap();
}

#[tokio::test]
async fn added_partitions_are_used_once_the_metadata_is_old() {
    for acks in [Acks::None, Acks::Leader, Acks::All] {
        let (fake, topic) = start(2).await;
        let client = ClientConfig { metadata_max_age: Duration::from_millis(20), ..fake.config() };
        let producer = producer(client, with_acks(acks)).await.with_partitioner(to_last_partition());
        assert_eq!(place(&producer, "k").await, Ok(1));
        topic.lock().unwrap().partition_count = 6;
        until(async || place(&producer, "k").await.unwrap() == 5).await;
    }
}

#[tokio::test]
async fn a_partition_that_the_snapshot_lacks_is_asked_for_before_it_is_an_error() {
    let (fake, topic) = start(1).await;
    let client = Client::connect(fake.config()).await.unwrap();
    let producer = Producer::new(&client, ProducerConfig::default()).unwrap();
    place(&producer, "k").await.unwrap();
    topic.lock().unwrap().partition_count = 2;
    producer.send(ProducerRecord::new("t").partition(1)).await.unwrap().wait().await.unwrap();

    topic.lock().unwrap().partition_count = 3;
    let specs = [(thalweg_client::consumer::topic_partition("t", 3).unwrap(), OffsetSpec::Latest)].into();
    let error = client.list_offsets(&specs, Isolation::default()).await.unwrap_err();
    assert_eq!(error, ClientError::UnknownPartition { topic: "t".into(), partition: 3, partition_count: 3 });
}

/// With acks=0 the only sign is that the broker closes the connection.
#[tokio::test]
async fn a_topic_that_is_recreated_with_fewer_partitions_is_followed_at_once() {
    for acks in [Acks::None, Acks::Leader, Acks::All] {
        let (fake, topic) = start(4).await;
        let producer = producer(fake.config(), with_acks(acks)).await.with_partitioner(to_last_partition());
        assert_eq!(place(&producer, "k").await, Ok(3));
        *topic.lock().unwrap() = Topic { id: 2, partition_count: 2, ..Topic::default() };
        until(async || place(&producer, "k").await == Ok(1)).await;
    }
}

#[tokio::test]
async fn records_wait_for_a_deleted_topic_to_return() {
    let (fake, topic) = start(1).await;
    let producer = producer(fake.config(), with_acks(Acks::All)).await;
    place(&producer, "k").await.unwrap();
    topic.lock().unwrap().partition_count = 0;
    let later = async {
        until(async || fake.count(Api::Metadata) > 10).await;
        place(&producer, "k").await
    };
    let recreate = async {
        until(async || fake.count(Api::Metadata) > 40).await;
        *topic.lock().unwrap() = Topic { id: 2, partition_count: 1, ..Topic::default() };
    };
    assert_eq!(tokio::join!(place(&producer, "k"), later, recreate), (Ok(0), Ok(0), ()));
}

#[tokio::test]
async fn a_topic_that_stays_deleted_fails_its_records() {
    let (fake, topic) = start(1).await;
    let producer = producer(fake.config().request_timeout(Duration::from_secs(2)), with_acks(Acks::All)).await;
    place(&producer, "k").await.unwrap();
    topic.lock().unwrap().partition_count = 0;
    let error = ClientError::UnknownTopic { topic: "t".into() };
    assert_eq!(place(&producer, "k").await.unwrap_err(), error);
    assert_eq!(producer.send(ProducerRecord::new("t")).await.unwrap_err(), error);
}

#[tokio::test]
async fn without_acks_close_writes_everything_and_nothing_counts_as_acknowledged() {
    let (fake, topic) = start(1).await;
    let producer = producer(fake.config(), with_acks(Acks::None)).await;
    for _ in 0..30 {
        producer.send(ProducerRecord::new("t").value(vec![0; 900_000])).await.unwrap();
    }
    producer.flush().await;
    let stats = producer.stats();
    producer.close().await;
    assert_eq!((stats.acknowledged_count, stats.unacknowledged_count), (0, 30));
    until(async || topic.lock().unwrap().written_count == 30).await;
}

#[tokio::test]
async fn a_record_in_flight_has_an_unknown_outcome_when_the_producer_is_dropped() {
    let (fake, topic) = start(1).await;
    topic.lock().unwrap().is_silent = true;
    let producer = producer(fake.config(), ProducerConfig::default()).await;
    let delivery = producer.send(ProducerRecord::new("t")).await.unwrap();
    until(async || fake.count(Api::Produce) == 1).await;
    drop(producer);
    assert!(delivery.wait().await.unwrap_err().is_outcome_unknown());
}

#[tokio::test]
async fn the_delivery_timeout_does_not_wait_for_the_request_timeout() {
    let (fake, topic) = start(1).await;
    topic.lock().unwrap().is_silent = true;
    let config = ProducerConfig { delivery_timeout: Duration::from_millis(200), ..ProducerConfig::default() };
    let producer = producer(fake.config().request_timeout(Duration::from_secs(3_600)), config).await;
    until(async || matches!(place(&producer, "k").await, Err(ClientError::DeliveryTimedOut { .. }))).await;
    producer.close().await;
}

#[tokio::test]
async fn a_full_buffer_ends_the_linger_and_a_dropped_send_leaves_nothing_behind() {
    let (fake, topic) = start(1).await;
    let config = ProducerConfig { buffer_bytes: 1_000, linger: Duration::from_secs(100), ..ProducerConfig::default() };
    let producer = producer(fake.config(), config).await;
    let send = || producer.send(ProducerRecord::new("t").value(vec![0; 900]));
    send().await.unwrap();
    assert!(futures_util::FutureExt::now_or_never(send()).is_none());
    tokio::try_join!(send(), send()).unwrap();
    producer.close().await;
    assert_eq!(topic.lock().unwrap().written_count, 3);
}

/// The hashes are the published check values of CRC-32 and FNV-1a.
#[tokio::test]
async fn keys_are_placed_as_by_librdkafka_and_sarama() {
    let (fake, _) = start(97).await;
    let crc32 = (Partitioner::Crc32, "123456789", 0xcbf4_3926_u32);
    let fnv1a = (Partitioner::Fnv1a, "foobar", 0xbf9c_f968_u32.wrapping_neg());
    for (partitioner, key, hash) in [crc32, fnv1a] {
        let producer = producer(fake.config(), ProducerConfig::default()).await.with_partitioner(partitioner);
        assert_eq!(place(&producer, key).await, Ok((hash % 97).cast_signed()));
    }
}

#[tokio::test]
async fn callers_that_give_up_early_do_not_keep_a_silent_connection() {
    let fake = Fake::start(|fake, header, body| match header.api {
        Api::Metadata if fake.count(Api::ApiVersions) == 1 && fake.count(Api::Metadata) > 1 => Reply::Nothing,
        _ => fake.default_reply(header, body),
    });
    let client = Client::connect(fake.await.config().request_timeout(Duration::from_secs(2))).await.unwrap();
    until(async || matches!(tokio::time::timeout(Duration::from_millis(300), client.fetch_brokers()).await, Ok(Ok(_))))
        .await;
}

#[test]
fn a_client_outlives_the_runtime_that_connected_it() {
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let lasting = runtime();
    let (fake, _) = lasting.block_on(start(1));
    let client = runtime().block_on(Client::connect(fake.config())).unwrap();
    lasting.block_on(async {
        client.fetch_brokers().await.unwrap();
        place(&Producer::new(&client, ProducerConfig::default()).unwrap(), "k").await.unwrap();
    });
}

#[test]
fn metadata_stays_fresh_while_the_runtime_that_connected_is_not_driven() {
    let driven = tokio::runtime::Runtime::new().unwrap();
    let idle = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (fake, topic) = driven.block_on(start(1));
    let config = ClientConfig { metadata_max_age: Duration::from_millis(20), ..fake.config() };
    let client = idle.block_on(Client::connect(config)).unwrap();
    driven.block_on(until(async || client.topic("t", false).await.is_ok()));

    // The first runtime's task must give way when it runs again.
    idle.block_on(until(async || client.fetch_brokers().await.is_ok()));
    topic.lock().unwrap().partition_count = 2;
    driven.block_on(until(async || client.metadata().topics["t"].partition_count() == 2));
}
