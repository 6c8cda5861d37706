//! The registries under openraft: applied, stored, fed to brokers, snapshotted (REPLICATION R2, R7, R8).

use std::io::{self, Seek, SeekFrom};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::SnapshotOf;
use openraft::{EntryPayload, OptionalSend};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use prost::Message;
use thalweg_model::{MonoTime, NodeId, Timestamp};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{Applied, CommandBatch, Record};

use super::blocking::{blocking, blocking_if};
use super::feed::{Feed, FeedLimits};
use super::identity::Positions;
use super::newest_snapshot::NewestSnapshot;
use super::pending_offsets::Unwritten;
use super::query_pool::QueryPool;
use super::schema_feed::SchemaFeed;
use super::types::{Answers, Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig};
use super::{codec, snapshot};
use crate::metrics::TransactionMetrics;
use crate::registry::admission::AccessReports;
use crate::registry::context::{Context, Seed};
use crate::registry::hash::StateHash;
use crate::registry::stamps::{Stamps, Standing};
use crate::registry::state::{ReplayError, State, is_for_brokers};
use crate::registry::{Machine, Progress, features, keys};
use crate::store::{Batch, KvStore, SnapshotFile, Space, View, retry_blocking};

/// The state that the state machine shares with readers.
pub struct Shared {
    machine: RwLock<Machine>,
    pub feed: Feed,
    pub(crate) schema_feed: Arc<SchemaFeed>,
    pub(crate) transaction_metrics: TransactionMetrics,
    pub(crate) queries: QueryPool,
    pub(crate) disk_reports: super::disk_reports::DiskReports,
    pub(crate) access_reports: Mutex<AccessReports>,
    stamps: Mutex<Stamps>,
    pub(crate) turns: super::turns::Turns,
    /// This node's `delete.topic.enable` is false. Set before the node serves.
    pub(crate) keeps_topics: AtomicBool,
    /// Set by the process that hosts this coordinator.
    pub(crate) diagnostics: std::sync::OnceLock<Diagnostics>,
}

type Diagnostics = Box<dyn Fn() -> futures_util::future::BoxFuture<'static, String> + Send + Sync>;

impl Shared {
    /// Short reads only: applying waits for them.
    pub fn machine(&self) -> RwLockReadGuard<'_, Machine> {
        self.machine.try_read().unwrap_or_else(|| blocking(|| self.machine.read()))
    }

    /// The registries as of now, for a long read. Later entries neither change the view nor wait for it.
    pub(crate) fn view(&self) -> Machine {
        self.machine().clone()
    }

    /// Take it after [`Shared::machine`], never before.
    pub(crate) fn stamps(&self) -> MutexGuard<'_, Stamps> {
        self.stamps.lock()
    }

    pub(crate) fn standing(&self, now: MonoTime, broker_id: i32) -> Standing {
        let machine = self.machine();
        self.stamps().standing(now, machine.state().broker(NodeId(broker_id)))
    }
}

pub struct StateMachine {
    store: Arc<dyn KvStore>,
    shared: Arc<Shared>,
    generation: Space,
    applied: Option<LogId>,
    membership: StoredMembership,
    unwritten: Unwritten,
    newest: Arc<NewestSnapshot>,
    positions: Arc<Positions>,
    /// The highest level of thalweg.version that this node supports.
    level_max: u32,
}

impl StateMachine {
    /// Rebuilds the registries from what is stored.
    ///
    /// # Errors
    /// The store failed, is damaged, or was written by a newer version.
    pub fn open(store: Arc<dyn KvStore>, limits: FeedLimits, level_max: u32) -> io::Result<StateMachine> {
        let (applied, generation) = read_applied(&*store)?;
        let mut state = State::default();
        store.scan(generation, &[], &mut |_, value| {
            let record = codec::decode_record(value, "a record")?;
            state.replay_record(&record).map_err(|cause| codec::invalid(cause.to_string()))?;
            Ok(true)
        })?;
        check_level(&state, level_max)?;
        // Removes the remains of an interrupted snapshot installation.
        clear(&*store, other(generation))?;
        let machine = Machine::restored(state, progress_from(&applied));
        let feed = Feed::new(machine.feed_index(), limits);
        Ok(StateMachine {
            shared: Arc::new(Shared {
                disk_reports: Default::default(),
                access_reports: Default::default(),
                stamps: Default::default(),
                turns: Default::default(),
                keeps_topics: Default::default(),
                diagnostics: Default::default(),
                machine: RwLock::new(machine),
                feed,
                schema_feed: Arc::default(),
                transaction_metrics: TransactionMetrics::default(),
                queries: QueryPool::default(),
            }),
            generation,
            applied: applied.last_applied.as_ref().map(codec::log_id_from),
            membership: codec::stored_membership_from(&applied)?,
            unwritten: Unwritten::default(),
            newest: Arc::new(NewestSnapshot::new(Arc::clone(&store))),
            positions: Arc::default(),
            store,
            level_max,
        })
    }

    /// Keeps the recovery index in `positions` up to date.
    pub(crate) fn reporting_to(self, positions: Arc<Positions>) -> StateMachine {
        positions.set_recovery_index(self.shared.machine().state().recovery_index());
        StateMachine { positions, ..self }
    }

    pub fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    fn apply_entry(&mut self, entry: &Entry) -> io::Result<Answers> {
        let index = entry.log_id.index;
        let mut answers = Answers::default();
        let mut fed = Vec::new();
        let mut batch = Batch::default();
        // Whether the store can wait, and for how many commands more.
        let mut held = None;
        let shared = Arc::clone(&self.shared);
        let mut machine = shared.machine.write();
        let mut schemas = shared.schema_feed.collector(machine.state());
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(commands) => {
                let commands = commands.decoded();
                answers.outcomes.reserve(commands.commands.len());
                for (context, command) in contexts(index, commands).zip(&commands.commands) {
                    let mut ops = Ok(());
                    let outcome = machine.execute_each(&context, command, |record, bytes| {
                        ops = std::mem::replace(&mut ops, Ok(())).and_then(|()| self.take(&mut batch, &record, bytes));
                        if let Some(schemas) = &mut schemas {
                            schemas.take(&record);
                        }
                        if is_for_brokers(&record) {
                            fed.push(record);
                        }
                    });
                    answers.outcomes.push(outcome.map_err(|cause| codec::invalid(cause.to_string()))?);
                    ops.map_err(|cause| codec::invalid(cause.to_string()))?;
                    // Runs before anything is stored or published, so that an earlier version finds its data unchanged.
                    check_level(machine.state(), self.level_max)?;
                }
                held = batch.ops.is_empty().then_some(commands.commands.len());
            }
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
            }
        }
        machine.end_entry(index);
        answers.feed_index = machine.feed_index();
        self.applied = Some(entry.log_id);
        if held.is_none_or(|command_count| self.unwritten.is_enough_with(command_count)) {
            self.write(batch, machine.progress())?;
        }
        // Still under the lock: a new subscriber sees an entry in the image or in the stream, never in both or neither.
        self.shared.feed.append(index, fed);
        if let Some(schemas) = schemas {
            shared.schema_feed.publish(schemas);
        }
        Ok(answers)
    }

    /// Adds a change of the state to the next write of the store.
    fn take(&mut self, batch: &mut Batch, record: &Record, bytes: &[u8]) -> Result<(), ReplayError> {
        if let Some(Kind::Offset(offset)) = &record.kind {
            let key = keys::offset_key(&offset.group_id, &offset.topic, offset.partition);
            self.unwritten.put(&key, bytes);
            return Ok(());
        }
        if let Some(Kind::TransactionalId(record)) = &record.kind {
            self.shared.transaction_metrics.count(record);
        }
        if let Some(
            Kind::TransactionalId(_) | Kind::TransactionPartition(_) | Kind::StagedOffset(_) | Kind::SharePartition(_),
        ) = &record.kind
        {
            match &keys::store_ops_of(record, bytes)?[..] {
                [keys::Op::Put { key, value }] => self.unwritten.put(key, value),
                [keys::Op::Delete { key }] => self.unwritten.delete(key),
                _ => return Err(ReplayError::UnknownKind),
            }
            return Ok(());
        }
        // Pending offset commits are written first, because this change may remove them.
        batch.ops.extend(self.unwritten.take().map(|op| (self.generation, op)));
        batch.ops.extend(keys::store_ops_of(record, bytes)?.into_iter().map(|op| (self.generation, op)));
        Ok(())
    }

    /// Writes the changes, all pending records and the progress in one batch (REPLICATION R2).
    fn write(&mut self, mut batch: Batch, progress: Progress) -> io::Result<()> {
        batch.ops.extend(self.unwritten.take().map(|op| (self.generation, op)));
        let applied = applied_to(self.applied, &self.membership, progress);
        batch.put(Space::Meta, APPLIED, applied.encode_to_vec());
        self.store.write(batch)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let is_long = matches!(&entry.payload, EntryPayload::Normal(commands) if commands.may_take_long());
            // A short command can end a transaction of many partitions.
            let is_small = |machine: &Machine| machine.state().transactions().item_count() <= QUICK_ITEMS_MAX;
            let is_quick = self.shared.machine.try_write().is_some_and(|machine| is_small(&machine));
            let answers = blocking_if(is_long || !is_quick, || self.apply_entry(&entry))?;
            if let Some(responder) = responder {
                responder.send(answers);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let progress = self.shared.machine().progress();
        let written = self.write(Batch::default(), progress);
        SnapshotBuilder { newest: Arc::clone(&self.newest), written }
    }

    /// Loads the snapshot beside the present state, then switches over in one batch.
    async fn install_snapshot(&mut self, meta: &SnapshotMeta, mut snapshot: SnapshotFile) -> Result<(), io::Error> {
        let (store, target) = (Arc::clone(&self.store), other(self.generation));
        let newest = Arc::clone(&self.newest);
        let load = move || install(&*store, &newest, target, &mut snapshot);
        let (applied, state) = retry_blocking(load).await?;
        check_level(&state, self.level_max)?;
        let last = applied.last_applied.as_ref().map(codec::log_id_from);
        if last != meta.last_log_id {
            return Err(codec::invalid("the snapshot ends elsewhere than its sender said"));
        }
        self.membership = codec::stored_membership_from(&applied)?;
        self.applied = last;
        self.unwritten = Unwritten::default();
        let mut batch = Batch::default();
        batch.put(Space::Meta, GENERATION, target.name());
        batch.put(Space::Meta, APPLIED, applied.encode_to_vec());
        self.store.write(batch)?;
        let before = std::mem::replace(&mut self.generation, target);
        clear(&*self.store, before)?;
        // From here on the store alone is enough, so a damaged snapshot file can be built again.
        let store = Arc::clone(&self.store);
        tokio::task::spawn_blocking(move || store.sync()).await.map_err(io::Error::other)??;
        self.positions.set_recovery_index(state.recovery_index());
        blocking(|| {
            let mut machine = self.shared.machine.write();
            let replaced = std::mem::replace(&mut *machine, Machine::restored(state, progress_from(&applied)));
            self.shared.feed.cut(Some(machine.feed_index()));
            // Freeing a large state takes long.
            drop(machine);
            drop(replaced);
        });
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<TypeConfig, SnapshotFile>>, io::Error> {
        let newest = Arc::clone(&self.newest);
        let opened = retry_blocking(move || newest.open()).await?;
        let Some((applied, file)) = opened else { return Ok(None) };
        Ok(Some(openraft::Snapshot { meta: meta_from(&applied)?, snapshot: file }))
    }
}

pub struct SnapshotBuilder {
    newest: Arc<NewestSnapshot>,
    /// Whether the store has all that was applied.
    written: io::Result<()>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotFile>, io::Error> {
        std::mem::replace(&mut self.written, Ok(()))?;
        let newest = Arc::clone(&self.newest);
        let build = move || newest.build();
        let (applied, file) = retry_blocking(build).await?;
        Ok(openraft::Snapshot { meta: meta_from(&applied)?, snapshot: file })
    }
}

/// The progress stored last, and the generation that the state is in.
///
/// # Errors
/// The store failed or is damaged.
pub fn read_applied(view: &(impl View + ?Sized)) -> io::Result<(Applied, Space)> {
    let applied = match view.value(Space::Meta, APPLIED)? {
        Some(bytes) => codec::decode(&bytes, "the applied index")?,
        None => applied_to(None, &StoredMembership::default(), Progress::default()),
    };
    let generation = match view.value(Space::Meta, GENERATION)? {
        Some(name) if name == Space::StateB.name().as_bytes() => Space::StateB,
        Some(_) | None => Space::StateA,
    };
    Ok((applied, generation))
}

/// The contexts of a batch's commands, in order.
pub fn contexts(index: u64, batch: &CommandBatch) -> impl Iterator<Item = Context> + use<> {
    let (time, default_min_isr) = (Timestamp(batch.time_ms), batch.default_min_isr);
    let seed = Seed::new(batch.seed_high, batch.seed_low);
    (0..).map(move |position| Context { index, time, seed: seed.of_command(position), default_min_isr })
}

/// Checks a snapshot as a whole while copying it and loading its records into `target`; publishes the copy.
fn install(
    store: &dyn KvStore,
    newest: &NewestSnapshot,
    target: Space,
    snapshot: &mut SnapshotFile,
) -> io::Result<(Applied, State)> {
    snapshot.seek(SeekFrom::Start(0))?;
    let mut copy = store.snapshots().create()?;
    io::copy(snapshot, &mut copy)?;
    copy.seek(SeekFrom::Start(0))?;
    let (applied, mut reader) = snapshot::Reader::open(io::BufReader::new(&mut copy))?;
    clear(store, target)?;
    let mut state = State::default();
    let (mut batch, mut batch_bytes) = (Batch::default(), 0);
    while let Some(bytes) = reader.next_record()? {
        let record = codec::decode_record(&bytes, "a record of the snapshot")?;
        state.replay_record(&record).map_err(|cause| codec::invalid(cause.to_string()))?;
        let ops = keys::store_ops_of(&record, &bytes).map_err(|cause| codec::invalid(cause.to_string()))?;
        batch.ops.extend(ops.into_iter().map(|op| (target, op)));
        batch_bytes += bytes.len();
        if batch.ops.len() >= INSTALL_BATCH || batch_bytes >= INSTALL_BATCH_BYTES {
            batch_bytes = 0;
            store.write(std::mem::take(&mut batch))?;
        }
    }
    store.write(batch)?;
    // A truncation may still be queued. After a crash, the snapshot must not stand beside the conflicting entries.
    store.sync()?;
    newest.publish(&applied, copy)?;
    Ok((applied, state))
}

/// Whether this node supports the level of a state (REPLICATION R4).
pub(crate) fn check_level(state: &State, level_max: u32) -> io::Result<()> {
    let level = state.feature_level(features::VERSION);
    if level <= level_max {
        return Ok(());
    }
    Err(codec::invalid(format!(
        "the cluster is at level {level} of thalweg.version, this program knows levels up to {level_max}; start the newer \
         version"
    )))
}

fn clear(store: &dyn KvStore, generation: Space) -> io::Result<()> {
    let mut batch = Batch::default();
    batch.delete_range(generation, [], [0xFF]);
    store.write(batch)
}

fn other(generation: Space) -> Space {
    if generation == Space::StateA { Space::StateB } else { Space::StateA }
}

fn meta_from(applied: &Applied) -> io::Result<SnapshotMeta> {
    Ok(SnapshotMeta {
        last_log_id: applied.last_applied.as_ref().map(codec::log_id_from),
        last_membership: codec::stored_membership_from(applied)?,
    })
}

pub(crate) fn progress_from(applied: &Applied) -> Progress {
    Progress {
        next_index: applied.last_applied.as_ref().map_or(0, |id| id.index + 1),
        hash: StateHash(applied.hash),
        checked_index: applied.checked_index,
        checked_hash: StateHash(applied.checked_hash),
    }
}

fn applied_to(last: Option<LogId>, membership: &StoredMembership, progress: Progress) -> Applied {
    Applied {
        last_applied: last.as_ref().map(codec::log_id_to),
        membership_id: membership.log_id().as_ref().map(codec::log_id_to),
        membership: Some(codec::membership_to(membership.membership())),
        hash: progress.hash.0,
        checked_index: progress.checked_index,
        checked_hash: progress.checked_hash.0,
    }
}

pub(crate) const APPLIED: &[u8] = b"applied";
const GENERATION: &[u8] = b"generation";
/// Partitions and staged offsets of all transactions.
const QUICK_ITEMS_MAX: usize = 2_000;
const INSTALL_BATCH: usize = 1_000;
const INSTALL_BATCH_BYTES: usize = 8 << 20;
