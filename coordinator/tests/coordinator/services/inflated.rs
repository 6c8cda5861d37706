//! Inflates each string and list of each gRPC method in turn. The methods and their fields come from the contracts, so a new one
//! cannot skip the walk.
//!
//! A long string must not reach the Raft log. A long list must not multiply a long name, in the response or in the log.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use protox::prost_reflect::{self, DynamicMessage, FieldDescriptor, MessageDescriptor, MethodDescriptor, Value};
use thalweg_coordinator::store::{Batch, Op, Snapshots, Visit};
use thalweg_proto::v1::shares_client::SharesClient;
use tonic::Code;
use tonic_prost::ProstCodec;

use super::*;

const STRING_BYTES: usize = 40_000;
/// With a name of [`NAME_BYTES`] for each, they exceed every limit on a response.
const ELEMENTS: usize = 4_500;
const NAME_BYTES: usize = 32_000;
const RESULT_BYTES_MAX: usize = 16 << 20;
/// Opaque to the coordinators, and bounded for a whole group or registry.
const STORED_BYTES: [&str; 3] =
    ["thalweg.v1.JoinProtocol.metadata", "thalweg.v1.SyncAssignment.assignment", "thalweg.v1.SchemaRecord.text"];
/// A list of offsets in varints. A partition's leader writes it, and a valid one can exceed [`STRING_BYTES`].
const PACKED_LIST: &str = "thalweg.v1.ShareState.undelivered";

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn no_method_stores_a_long_string_or_multiplies_a_name() {
    let (mut faults, mut field_count) = (Vec::new(), 0);
    for method in methods() {
        let paths = paths(&method.input());
        if paths.is_empty() {
            continue;
        }
        let site = Site::start().await;
        for path in &paths {
            let field = path.last().unwrap();
            let mut cases = Vec::new();
            if field.full_name() == PACKED_LIST {
                cases.push((Inflation::String, 2 * STRING_BYTES));
            } else if is_text(field) && !STORED_BYTES.contains(&field.full_name()) {
                cases.push((Inflation::String, STRING_BYTES));
            }
            if field.is_list() {
                cases.push((Inflation::List, RESULT_BYTES_MAX));
            }
            if field.is_list() && path.iter().any(has_string_beside) {
                cases.push((Inflation::ListUnderLongNames, RESULT_BYTES_MAX));
            }
            for (how, bytes_max) in cases {
                if let Err(fault) = site.call(&method, site.message(&method.input(), path, how), bytes_max).await {
                    let names: Vec<&str> = path.iter().map(FieldDescriptor::name).collect();
                    faults.push(format!("{} {} as {how:?}: {fault}", method.full_name(), names.join(".")));
                }
            }
        }
        field_count += paths.len();
        site.check_and_restart().await;
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert!(field_count > 200, "only {field_count} fields");
}

fn methods() -> Vec<MethodDescriptor> {
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../proto/proto");
    let files = std::fs::read_dir(root.join("thalweg/v1")).unwrap().map(|file| file.unwrap().path());
    let pool = protox::Compiler::new([&root]).unwrap().open_files(files).unwrap().descriptor_pool();
    pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
}

/// The way to each string, each field of bytes and each list.
fn paths(message: &MessageDescriptor) -> Vec<Vec<FieldDescriptor>> {
    let mut found = Vec::new();
    for field in message.fields().filter(|field| !field.is_map()) {
        if field.is_list() || is_text(&field) {
            found.push(vec![field.clone()]);
        }
        let inner = field.kind().as_message().map(paths).unwrap_or_default();
        found.extend(inner.into_iter().map(|path| [vec![field.clone()], path].concat()));
    }
    found
}

fn is_text(field: &FieldDescriptor) -> bool {
    matches!(field.kind(), prost_reflect::Kind::String | prost_reflect::Kind::Bytes)
}

fn has_string_beside(field: &FieldDescriptor) -> bool {
    field.parent_message().fields().any(|other| other != *field && other.kind() == prost_reflect::Kind::String)
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Inflation {
    String,
    List,
    /// The strings beside the list, and beside each message above it, are as long as Kafka allows.
    ListUnderLongNames,
}

/// A coordinator with broker 1, topic `t`, and the share group `queue` on it.
struct Site {
    coordinator: Coordinator,
    channel: Channel,
    store: Arc<Counted>,
    broker_epoch: i64,
    topic_id: bytes::Bytes,
}

impl Site {
    async fn start() -> Site {
        let store = Arc::<Counted>::default();
        let (coordinator, channel) = launch(&store).await;
        let broker_epoch = join_broker(&channel, 1).await.broker_epoch;
        let topic_id = create(&channel, &["t"]).await.topics.remove(0).topic_id;
        let offsets = vec![ShareOffset { topic: "t".into(), ..Default::default() }];
        let reset = ShareReset { group_id: "queue".into(), offsets, ..Default::default() };
        SharesClient::new(channel.clone()).reset(reset).await.unwrap();
        let offsets = vec![CommitOffset { topic: "t".into(), ..Default::default() }];
        let groups = vec![GroupCommit { group_id: "g".into(), generation_id: -1, offsets, ..Default::default() }];
        GroupClient::new(channel.clone()).commit(CommitRequest { groups }).await.unwrap();
        Site { coordinator, channel, store, broker_epoch, topic_id }
    }

    /// A message with every field set, and the last field of `path` inflated. An empty path inflates nothing.
    fn message(&self, descriptor: &MessageDescriptor, path: &[FieldDescriptor], how: Inflation) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor.clone());
        // The path comes last, so that it chooses among the fields of a `oneof`.
        for field in descriptor.fields().filter(|field| !field.is_map() && Some(field) != path.first()) {
            let is_long =
                how == Inflation::ListUnderLongNames && !path.is_empty() && field.kind() == prost_reflect::Kind::String;
            let value = if is_long { filler(&field, NAME_BYTES) } else { self.value(&field, &[], how) };
            message.set_field(&field, if field.is_list() { Value::List(vec![value]) } else { value });
        }
        let Some((field, rest)) = path.split_first() else { return message };
        let values = match (rest, how) {
            ([], Inflation::String) => vec![filler(field, STRING_BYTES)],
            ([], _) if field.kind() == prost_reflect::Kind::Int32 => (0..).map(Value::I32).take(ELEMENTS).collect(),
            ([], _) => vec![self.value(field, &[], how); ELEMENTS],
            _ => vec![self.value(field, rest, how)],
        };
        message.set_field(field, if field.is_list() { Value::List(values) } else { values[0].clone() });
        message
    }

    /// Chosen by the field's name, so that most requests are valid.
    fn value(&self, field: &FieldDescriptor, path: &[FieldDescriptor], how: Inflation) -> Value {
        use prost_reflect::Kind as Type;
        let owner = field.parent_message().name();
        let text = |text: &str| Value::String(text.to_owned());
        match (field.kind(), field.name()) {
            (Type::Message(inner), _) => Value::Message(self.message(&inner, path, how)),
            (Type::String, "group_id") if owner.starts_with("Share") => text("queue"),
            (Type::String, "group_id" | "group_ids") => text("g"),
            (Type::String, "member_id") if matches!(owner, "JoinRequest" | "GroupCommit") => text(""),
            (Type::String, "cluster_id") => text(""),
            (Type::String, "key") => text("cleanup.policy"),
            (Type::String, "value") => text("compact"),
            // The coordinator connects to these. No name can be resolved with this character.
            (Type::String, "address" | "host") => filler(field, 1),
            (Type::String, _) => text("t"),
            (Type::Bytes, "digest") if owner == "SchemaRecord" => Value::Bytes(vec![1; 32].into()),
            (Type::Int32, "id") if owner == "SchemaRecord" => Value::I32(1),
            (Type::Bytes, _) => Value::Bytes(self.topic_id.clone()),
            (Type::Int32, "broker_id") if owner == "RegisterBrokerRequest" => Value::I32(2),
            (Type::Int32, "broker_id" | "leader_id" | "writer" | "replicas" | "from" | "to") => Value::I32(1),
            (Type::Int32, "rebalance_timeout_ms" | "partitions") => Value::I32(1),
            (Type::Int32, "kind") => Value::I32(2),
            (Type::Int32, "generation_id") => Value::I32(-1),
            (Type::Int32, name) if name.contains("timeout_ms") => Value::I32(600_000),
            (Type::Uint32, "session_timeout_ms" | "member_count_max" | "max") => Value::U32(600_000),
            (Type::Int64, "broker_epoch") => Value::I64(self.broker_epoch),
            (other, _) => Value::default_value(&other),
        }
    }

    /// Fails if the request adds `bytes_max` to the Raft log, or gets a response above [`RESULT_BYTES_MAX`].
    async fn call(&self, method: &MethodDescriptor, request: DynamicMessage, bytes_max: usize) -> Result<(), String> {
        let before = self.store.bytes.load(Ordering::SeqCst);
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name()).parse().unwrap();
        let mut client = tonic::client::Grpc::new(self.channel.clone()).max_decoding_message_size(RESULT_BYTES_MAX);
        client.ready().await.unwrap();
        let call = async {
            let codec = ProstCodec::<DynamicMessage, ()>::default();
            client.server_streaming(tonic::Request::new(request), path, codec).await?.into_inner().message().await
        };
        let response = tokio::time::timeout(Duration::from_secs(60), call).await.map_err(|_| "no response")?;
        // Some commands are proposed without delaying the response. This one follows them.
        let barrier = AllocateProducerIdsRequest { broker_id: 1, broker_epoch: -1 };
        RegistryClient::new(self.channel.clone()).allocate_producer_ids(barrier).await.unwrap();
        let stored = self.store.bytes.load(Ordering::SeqCst) - before;
        let is_refusal = |status: &tonic::Status| match status.code() {
            Code::InvalidArgument | Code::FailedPrecondition | Code::Unauthenticated => true,
            Code::OutOfRange => !status.message().contains(&RESULT_BYTES_MAX.to_string()),
            _ => false,
        };
        match response {
            Err(status) if !is_refusal(&status) => Err(format!("{:?}: {:.200}", status.code(), status.message())),
            _ if stored >= bytes_max => Err(format!("{stored} bytes were stored")),
            _ => Ok(()),
        }
    }

    async fn check_and_restart(self) {
        let heartbeat = BrokerHeartbeatRequest { broker_id: 1, broker_epoch: self.broker_epoch, ..Default::default() };
        let lease = RegistryClient::new(self.channel.clone()).broker_heartbeat(heartbeat).await.unwrap();
        assert!(!lease.get_ref().fenced);
        drop(self.channel);
        self.coordinator.shutdown().await;
        let (coordinator, channel) = launch(&self.store).await;
        GroupClient::new(channel).list(ListRequest::default()).await.unwrap();
        coordinator.shutdown().await;
    }
}

async fn launch(store: &Arc<Counted>) -> (Coordinator, Channel) {
    let settings = CoordinatorSettings { broker_lease_ms: 3_600_000, ..config().settings };
    start_with(store, CoordinatorConfig { settings, ..config() }).await
}

fn filler(field: &FieldDescriptor, bytes: usize) -> Value {
    let text = "^".repeat(bytes);
    if field.kind() == prost_reflect::Kind::Bytes { Value::Bytes(text.into()) } else { Value::String(text) }
}

/// Counts the bytes of the Raft log.
#[derive(Default)]
struct Counted {
    store: MemStore,
    bytes: AtomicUsize,
}

impl View for Counted {
    fn value(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.store.value(space, key)
    }

    fn scan(&self, space: Space, from: &[u8], visit: Visit<'_>) -> io::Result<()> {
        self.store.scan(space, from, visit)
    }

    fn last(&self, space: Space) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        self.store.last(space)
    }
}

impl KvStore for Counted {
    fn write(&self, batch: Batch) -> io::Result<()> {
        for (space, op) in &batch.ops {
            if let (Space::Log, Op::Put { value, .. }) = (space, op) {
                self.bytes.fetch_add(value.len(), Ordering::SeqCst);
            }
        }
        self.store.write(batch)
    }

    fn sync(&self) -> io::Result<()> {
        self.store.sync()
    }

    fn view(&self) -> io::Result<Box<dyn View + '_>> {
        self.store.view()
    }

    fn snapshots(&self) -> &Snapshots {
        self.store.snapshots()
    }
}
