//! The same commands give the same state: on every node, after any restart, in every later version.

mod defaults;
mod handovers;
mod limits;
mod links;
mod pauses;
mod protection;
mod racks;
mod recreation;
mod released;
mod schemas;
mod standby;
mod streams;
mod tiering;
mod undeletion;

use std::collections::BTreeMap;

use proptest::prelude::*;
use thalweg_coordinator::registry::context::{Context, Seed};
use thalweg_coordinator::registry::features::command;
use thalweg_coordinator::registry::hash::StateHash;
use thalweg_coordinator::registry::keys::{Op, store_ops};
use thalweg_coordinator::registry::state::State;
use thalweg_coordinator::registry::{Machine, features};
use thalweg_model::Timestamp;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::transaction_command::Action;
use thalweg_proto::v1::*;
use thalweg_proto::v1::{CommandBatch, Record, record};

/// Applies an entry; returns its records and, as text, its outcomes.
fn apply(machine: &mut Machine, index: u64, batch: &CommandBatch) -> (Vec<Record>, String) {
    let seed = Seed::new(batch.seed_high, batch.seed_low);
    let (mut records, mut outcomes) = (Vec::new(), String::new());
    for (position, command) in batch.commands.iter().enumerate() {
        let context = Context {
            index,
            time: Timestamp(batch.time_ms),
            seed: seed.of_command(position),
            default_min_isr: batch.default_min_isr,
        };
        let (outcome, changes) = machine.execute(&context, command).unwrap();
        outcomes += &format!("{outcome:?}\n");
        records.extend(changes);
    }
    machine.end_entry(index);
    (records, outcomes)
}

/// What a store would hold.
fn store(map: &mut BTreeMap<Vec<u8>, Vec<u8>>, records: &[Record]) {
    for op in records.iter().flat_map(|record| store_ops(record, features::LEVEL).unwrap()) {
        match op {
            Op::Put { key, value } => drop(map.insert(key, value)),
            Op::Delete { key } => drop(map.remove(&key)),
            Op::DeleteRange { from, to } => map.retain(|key, _| *key < from || *key >= to),
        }
    }
}

fn rebuilt(map: &BTreeMap<Vec<u8>, Vec<u8>>) -> State {
    let mut state = State::default();
    for value in map.values() {
        state.replay_record(&Record::decode(&value[..]).unwrap()).unwrap();
    }
    state
}

fn copied(state: &State) -> State {
    let mut copy = State::default();
    state.all_records().for_each(|record| copy.replay_record(&record).unwrap());
    copy
}

fn name() -> impl Strategy<Value = String> {
    prop::sample::select(vec!["a", "b", "a.c", "a_c", "bad name", ""]).prop_map(str::to_owned)
}

fn registration() -> impl Strategy<Value = Kind> {
    let dirs = prop::collection::btree_map(0..3u8, any::<bool>(), 1..3);
    (-1..4i32, 0..5u64, dirs, 0..3u8).prop_map(|(broker_id, incarnation, dirs, boot)| {
        let dir = |(dir, clean): (u8, bool)| LogDir { dir_id: vec![dir; 16].into(), clean, ..LogDir::default() };
        let request = RegisterBrokerRequest {
            broker_id,
            incarnation,
            boot_id: boot.to_string(),
            log_dirs: dirs.into_iter().map(dir).collect(),
            endpoints: vec![Endpoint { host: "h".into(), port: 1, ..Endpoint::default() }],
            levels: Some(Levels::ours()),
            file_defaults: defaults::of_file(incarnation as usize),
            ..RegisterBrokerRequest::default()
        };
        Kind::RegisterBroker(RegisterBroker { request: Some(request) })
    })
}

fn topics() -> impl Strategy<Value = Kind> {
    let config = prop::option::of(prop::sample::select(vec![
        ("min.insync.replicas", "2"),
        ("durability", "replicated"),
        ("nonsense", "1"),
    ]));
    let topic = (name(), 0..4i32, 0..4i32, any::<bool>(), config).prop_map(
        |(name, partitions, replication_factor, default_factor, config)| NewTopic {
            name,
            partitions,
            replication_factor,
            default_factor,
            configs: config
                .map(|(key, value)| ConfigEntry { key: key.into(), value: Some(value.into()) })
                .into_iter()
                .collect(),
            ..NewTopic::default()
        },
    );
    let settings =
        prop::sample::select(vec![("retention.ms", "7"), ("durability", "flushed"), ("durability", "replicated")]);
    prop_oneof![
        3 => prop::collection::vec(topic, 1..3)
            .prop_map(|topics| Kind::CreateTopics(CreateTopics { topics, partitions_max: 3 })),
        1 => name().prop_map(|name| {
            Kind::DeleteTopics(DeleteTopics { topics: vec![TopicRef { name, ..TopicRef::default() }], ..Default::default() })
        }),
        1 => (name(), 0..5i32).prop_map(|(name, partitions)| {
            let topics = vec![GrowTopic { name, partitions, assignments: vec![] }];
            Kind::CreatePartitions(CreatePartitions { topics, partitions_max: 4 })
        }),
        2 => (name(), any::<bool>(), settings).prop_map(|(name, replace_all, (key, value))| {
            let changes = vec![ConfigChange { key: key.into(), op: 0, value: Some(value.into()) }];
            Kind::AlterConfigs(AlterConfigs { resources: vec![ConfigResource { kind: 2, name, changes, replace_all }], ..Default::default() })
        }),
    ]
}

fn groups() -> impl Strategy<Value = Kind> {
    let id = || prop::sample::select(vec!["g", "h"]).prop_map(str::to_owned);
    let members = prop::collection::vec(prop::sample::select(vec!["m", "n"]), 0..3);
    prop_oneof![
        (id(), 0..4i32, members).prop_map(|(group_id, generation_id, members)| {
            let members =
                members.into_iter().map(|id| GroupMember { member_id: id.into(), ..GroupMember::default() }).collect();
            let group = GroupRecord { group_id, generation_id, members, ..GroupRecord::default() };
            Kind::SaveGeneration(SaveGeneration { group: Some(group) })
        }),
        (id(), 0..4i32).prop_map(|(group_id, generation_id)| {
            let assignments = vec![SyncAssignment { member_id: "m".into(), assignment: "x".into() }];
            Kind::SaveAssignment(SaveAssignment { group_id, generation_id, assignments })
        }),
        (id(), -1..4i32, name(), 0..3i32, any::<i64>()).prop_map(
            |(group_id, generation_id, topic, partition, offset)| {
                let offsets = vec![CommitOffset { topic, partition, offset, ..CommitOffset::default() }];
                Kind::CommitOffsets(GroupCommit {
                    group_id,
                    generation_id,
                    member_id: if generation_id < 0 { String::new() } else { "m".into() },
                    user: (generation_id < 0).then(|| "User:a".into()),
                    is_seek: offsets.len() % 2 == 1,
                    offsets,
                    ..GroupCommit::default()
                })
            }
        ),
        id().prop_map(|group_id| Kind::DeleteGroup(DeleteGroup { group_id })),
        id().prop_map(|group_id| Kind::ExpireOffsets(ExpireOffsets { group_ids: vec![group_id], retention_ms: 20 })),
    ]
}

/// Of whichever partition of the state `topic` falls on; see [`with_current_epochs`].
fn consumer_groups() -> impl Strategy<Value = Kind> {
    let id = || prop::sample::select(vec!["g", "h"]).prop_map(str::to_owned);
    prop_oneof![
        4 => (id(), 0..6u64, 1..4i32, any::<bool>(), 0..8u8).prop_map(|(group_id, version, epoch, stays, downgrade)| {
            let member = stays.then(|| Box::new(ConsumerMember { epoch, ..Default::default() }));
            let subscription = stays.then(ConsumerSubscription::default);
            Kind::ChangeConsumerGroup(ChangeConsumerGroup {
                group: Some(ConsumerGroupRecord { group_id, version, assignment_epoch: epoch, ..Default::default() }),
                previous_epoch: 0,
                epoch,
                members: vec![ConsumerMemberRecord { member_id: "m".into(), member, ..Default::default() }],
                subscriptions: vec![ConsumerSubscriptionRecord { subscription, ..Default::default() }],
                classic: (downgrade == 0).then(Box::default),
            })
        }),
        1 => (id(), 0..4i32, name()).prop_map(|(group_id, generation_id, topic)| {
            Kind::ExpireUnsubscribed(ExpireUnsubscribed { group_id, generation_id, topics: vec![topic], retention_ms: 5 })
        }),
        1 => (id(), 0..2i32).prop_map(|(name, op)| {
            let changes = vec![ConfigChange { key: "consumer.assignor".into(), op, value: Some("load".into()) }];
            Kind::AlterConfigs(AlterConfigs { resources: vec![ConfigResource { kind: 32, name, changes, replace_all: false }], ..Default::default() })
        }),
    ]
}

fn isr() -> impl Strategy<Value = Kind> {
    let isr = prop::collection::vec(1..4i32, 1..4);
    (1..4i32, any::<u8>(), isr, any::<bool>(), 0..8i64).prop_map(|(broker_id, pick, isr, recovered, broker_epoch)| {
        let isr = isr.into_iter().map(|broker_id| IsrMember { broker_id, broker_epoch }).collect();
        let partitions = vec![PartitionIsr { partition: i32::from(pick), isr, recovered, ..PartitionIsr::default() }];
        Kind::AlterIsr(AlterIsrRequest { broker_id, broker_epoch, partitions })
    })
}

/// Of topics, or of whichever partition `topic` falls on; see [`with_current_epochs`].
fn moves() -> impl Strategy<Value = Kind> {
    let replicas = || prop::collection::vec(1..5i32, 0..4);
    let broker_id = || 1..5i32;
    prop_oneof![
        4 => (name(), 0..3i32, replicas(), any::<bool>(), any::<bool>()).prop_map(
            |(topic, partition, replicas, cancel, fixed_replication_factor)| {
                let partitions = vec![Reassignment { topic, partition, replicas, cancel }];
                Kind::AlterReassignments(AlterReassignmentsRequest { partitions, fixed_replication_factor })
            }
        ),
        2 => (any::<u8>(), replicas()).prop_map(|(pick, to)| {
            let steps = vec![PlanStep { partition: i32::from(pick), to, ..PlanStep::default() }];
            Kind::StartPlan(StartPlan { steps })
        }),
        1 => any::<bool>().prop_map(|cancel| Kind::EndPlan(EndPlan { id: 0, cancel })),
        1 => (broker_id(), any::<Option<bool>>(), any::<Option<bool>>()).prop_map(|(broker_id, cordoned, draining)| {
            Kind::MarkBroker(MarkBroker { broker_id, cordoned, draining })
        }),
        1 => broker_id().prop_map(|broker_id| Kind::UnregisterBroker(UnregisterBroker { broker_id })),
        2 => (broker_id(), 0..8i64, prop::option::of(broker_id())).prop_map(|(broker_id, broker_epoch, successor)| {
            let replicas = vec![WithdrawnReplica { successor, ..WithdrawnReplica::default() }];
            Kind::WithdrawReplicas(WithdrawReplicasRequest { broker_id, broker_epoch, replicas })
        }),
        2 => (name(), 0..3i32, broker_id()).prop_map(|(topic, partition, broker_id)| {
            Kind::ElectReplica(ElectReplicaRequest { topic, partition, broker_id })
        }),
        1 => (0..2i32).prop_map(|election| {
            Kind::ElectLeaders(ElectLeadersRequest { election, all: true, ..ElectLeadersRequest::default() })
        }),
    ]
}

/// Tokens, nodes, and the cluster's own settings.
fn nodes() -> impl Strategy<Value = Kind> {
    let id = || prop::sample::select(vec!["a", "b"]).prop_map(str::to_owned);
    let hash = |id: &str| bytes::Bytes::from(vec![id.len() as u8 + id.as_bytes()[0]; 32]);
    prop_oneof![
        2 => (id(), 0..5i64).prop_map(move |(id, seconds)| {
            let secret_hash = hash(&id);
            Kind::CreateToken(CreateToken { id, secret_hash, ttl_ms: seconds * 1_000 })
        }),
        6 => security(),
        1 => id().prop_map(|id| Kind::RevokeToken(RevokeToken { id })),
        3 => (id(), any::<bool>(), any::<bool>()).prop_map(move |(token_id, broker, coordinator)| {
            let secret_hash = hash(&token_id);
            Kind::AdmitNode(AdmitNode { token_id, secret_hash, broker, coordinator })
        }),
        2 => (0..4u64, 0..3u8, 0..2u16).prop_map(|(id, identity, port)| {
            let (identity, address) = (vec![identity; 16].into(), format!("h:{port}"));
            Kind::OfferCoordinator(OfferCoordinator { id, identity, address })
        }),
        1 => revocations(),
        1 => (0..4u64).prop_map(|id| Kind::RetireCoordinator(RetireCoordinator { id })),
        1 => (1..6u32, 1..4i32).prop_map(|(level, broker_id)| {
            let brokers = vec![BrokerLevels { broker_id, broker_epoch: 1, levels: Some(Levels::ours()) }];
            // What this program knows; above that it would stop.
            Kind::RaiseLevel(RaiseLevel { level: level.min(features::LEVEL), brokers, ..Default::default() })
        }),
        1 => prop::sample::select(vec![
            ("coordinators", "3"),
            ("coordinators", "4"),
            ("auto.grow.replicas.enable", "false"),
            ("log.durability", "replicated"),
            ("log.durability", "flushed"),
            ("log.durability", "sometimes"),
        ])
            .prop_map(|(key, value)| {
                let changes = vec![ConfigChange { key: key.into(), op: 0, value: Some(value.into()) }];
                let resource = ConfigResource { kind: 4, changes, ..ConfigResource::default() };
                Kind::AlterConfigs(AlterConfigs { resources: vec![resource], ..Default::default() })
            }),
    ]
}

fn security() -> impl Strategy<Value = Kind> {
    use alter_security_request::Change;
    let acl = ("[ab]", 3..5i32, "U:[ab]", "[ab]", 2..4i32, 2..4i32).prop_map(
        |(name, pattern, principal, host, operation, permission)| AclRecord {
            resource_type: 2,
            name,
            pattern,
            principal,
            host,
            operation,
            permission,
            removed: false,
        },
    );
    let filter = (prop::option::of("[ab]"), 1..5i32, 1..4i32).prop_map(|(name, pattern, permission)| AclFilter {
        resource_type: 2,
        name,
        pattern,
        operation: 1,
        permission,
        ..AclFilter::default()
    });
    let user = ("[ab]", 1..3i32, any::<bool>()).prop_map(|(user, mechanism, removed)| {
        let [salt, stored_key, server_key] = [1, 2, 3].map(|byte| vec![byte; usize::from(!removed)].into());
        let credential = ScramCredentialRecord {
            user,
            mechanism,
            salt,
            stored_key,
            server_key,
            iterations: 4_096,
            removed,
            login_epoch: 0,
        };
        AlterUsers {
            users: vec![UserChange { credentials: vec![credential], closes_connections: false }],
            decoy_key: Some(DecoyKeyRecord::default()),
        }
    });
    let name = || prop::option::of("a?");
    let quota = (name(), name(), "(producer|consumer)_byte_rate", prop::option::of(0..9u8))
        .prop_map(|(user, client_id, key, value)| QuotaRecord { user, client_id, key, value: value.map(f64::from) });
    let change = prop_oneof![
        prop::collection::vec(quota, 0..6).prop_map(|quotas| Change::AlterQuotas(AlterQuotas { quotas })),
        prop::collection::vec(acl, 0..20).prop_map(|acls| Change::CreateAcls(CreateAcls { acls })),
        prop::collection::vec(filter, 0..3).prop_map(|filters| Change::DeleteAcls(DeleteAcls { filters })),
        user.prop_map(Change::AlterUsers),
    ];
    change.prop_map(|change| Kind::AlterSecurity(AlterSecurityRequest { change: Some(change) }))
}

fn revocations() -> impl Strategy<Value = Kind> {
    use thalweg_proto::v1::revoke_certificates::Holder;
    let holder = prop_oneof![
        (-1..4).prop_map(Holder::BrokerId),
        (1..4u64).prop_map(Holder::CoordinatorId),
        "[ab ]".prop_map(Holder::Admin),
    ];
    holder.prop_map(|holder| Kind::RevokeCertificates(thalweg_proto::v1::RevokeCertificates { holder: Some(holder) }))
}

/// Topics, keys, claims and epochs are filled in by [`aim_share`].
fn shares() -> impl Strategy<Value = Kind> {
    use share_command::Action;
    ("[gs]", 0..10u8, 0..3u32).prop_map(|(group_id, choice, number)| {
        let update = ShareGroupUpdate { group_id: group_id.clone(), member_count_max: 2, ..Default::default() };
        let member = Some(ShareMemberRecord { member_id: number.to_string(), ..Default::default() });
        let offsets = vec![ShareOffset { start_offset: i64::from(number) - 1, ..Default::default() }];
        let state = Some(ShareState { end_offset: number.into(), ..Default::default() });
        let partitions = vec![SharePartitionRecord { version: number.into(), state, ..Default::default() }];
        let action = match choice {
            0 => Action::Update(ShareGroupUpdate { member, ..update }),
            1 => Action::Update(ShareGroupUpdate {
                removed_member_ids: ["0", "1", "2"].map(String::from).into(),
                ..update
            }),
            2 => Action::Reset(ShareReset { group_id, offsets, user: Some("User:a".into()), ..Default::default() }),
            3 => Action::Reset(ShareReset { group_id, ..Default::default() }),
            4 => Action::Claim(ShareClaims { claims: vec![ShareClaim { key: None, leader_epoch: number as i32 / 2 }] }),
            5 => return Kind::DeleteGroup(DeleteGroup { group_id }),
            6 => {
                let expiry = ShareExpiry { group_ids: vec![group_id], retention_ms: number.into() };
                return Kind::ExpireShareGroups(expiry);
            }
            7 => return Kind::ReportDrained(DrainedReport::default()),
            _ => Action::Write(ShareWrites { partitions }),
        };
        Kind::Share(ShareCommand { action: Some(action) })
    })
}

fn first_share_partition(state: &State) -> SharePartitionRecord {
    let stored = state.all_records().find_map(|record| match record.kind? {
        record::Kind::SharePartition(stored) => Some(stored),
        _ => None,
    });
    stored.unwrap_or_default()
}

fn drained_report(state: &State) -> Kind {
    let leader_id = state.partitions().find_map(|(.., partition)| partition.leader).map_or(0, |id| id.0);
    let partitions = vec![SharePartitionRecord { is_drained: true, ..first_share_partition(state) }];
    Kind::ReportDrained(DrainedReport { leader_id, partitions })
}

fn aim_share(state: &State, action: &mut share_command::Action) {
    use share_command::Action;
    let topic = state.topics().next().map_or("", |(name, _)| name).to_owned();
    let SharePartitionRecord { key, claim, .. } = first_share_partition(state);
    match action {
        Action::Update(update) => update.member.iter_mut().for_each(|member| member.topics.push(topic.clone())),
        Action::Reset(reset) if reset.offsets.is_empty() => reset.deleted_topics.push(topic),
        Action::Reset(reset) => reset.offsets[0].topic = topic,
        Action::Write(writes) => (writes.partitions[0].key, writes.partitions[0].claim) = (key, claim),
        Action::Claim(claims) => {
            let is_stored = |id: &[u8]| key.as_ref().is_some_and(|key| key.topic_id == id);
            let partition = state.partitions().find(|(id, ..)| is_stored(&id.0));
            claims.claims[0].leader_epoch += partition.map_or(0, |(.., partition)| partition.leader_epoch.0);
            claims.claims[0].key = key;
        }
    }
}

/// The producer's epoch is relative to the current one; see [`aim_transaction`].
fn transactions() -> impl Strategy<Value = Kind> {
    let producer = || {
        let epoch = prop_oneof![6 => Just(0), 1 => Just(-1)];
        (prop::sample::select(vec!["x", "y"]), epoch).prop_map(|(id, producer_epoch)| {
            Some(TransactionalProducer { transactional_id: id.into(), producer_id: 0, producer_epoch })
        })
    };
    let key = || {
        (0..2i64, prop_oneof![6 => Just(0), 1 => Just(-1)])
            .prop_map(|(producer_id, number)| TransactionKey { producer_id, number })
    };
    let action = prop_oneof![
        3 => (producer(), any::<bool>(), 0..9i32).prop_map(|(producer, is_new, timeout_ms)| {
            let producer = producer.map(|old| TransactionalProducer { producer_id: -i64::from(is_new), ..old });
            Action::Init(InitTransactionsRequest { producer, timeout_ms, timeout_ms_max: 9, expiration_ms: 5 })
        }),
        5 => (producer(), prop::collection::vec(0..9i32, 0..3), 0..5u8).prop_map(|(producer, picks, mode)| {
            let pick = |partition| TransactionPartition { partition, ..TransactionPartition::default() };
            let (partitions, group_id) = (picks.into_iter().map(pick).collect(), (mode < 2).then(|| "g".into()));
            Action::Add(AddToTransactionRequest { producer, partitions, group_id, verify_only: mode == 4 })
        }),
        5 => (producer(), 0..3i32, any::<i64>(), 0..4u8).prop_map(|(producer, partition, offset, mode)| {
            let offsets = vec![CommitOffset { partition, offset, ..CommitOffset::default() }];
            let commit = GroupCommit { group_id: "g".into(), generation_id: -1, offsets, ..GroupCommit::default() };
            Action::Stage(StageOffsetsRequest { producer, commit: Some(commit), adds_group: mode > 0 })
        }),
        5 => (producer(), prop::bool::weighted(0.7), any::<bool>()).prop_map(|(producer, commit, bumps_epoch)| {
            Action::End(EndTransactionRequest { producer, commit, bumps_epoch })
        }),
        1 => producer().prop_map(|producer| Action::Abort(AbortTransactionRequest { producer })),
        1 => key().prop_map(Action::TimeOut),
        8 => key().prop_map(Action::Complete),
        1 => Just(Action::Expire(ExpireTransactionalIds::default())),
    ];
    action.prop_map(|action| Kind::Transaction(TransactionCommand { action: Some(action) }))
}

/// Points a command at producers, transactions and partitions that exist.
fn aim_transaction(state: &State, action: &mut Action) {
    let pick = |at: i32| state.partitions().nth(at as usize % state.partitions().count().max(1));
    let producer = match action {
        Action::Init(request) => &mut request.producer,
        Action::End(request) => &mut request.producer,
        Action::Abort(request) => &mut request.producer,
        Action::Add(request) => {
            for wanted in &mut request.partitions {
                let Some((topic, index, _)) = pick(wanted.partition) else { continue };
                (wanted.topic_id, wanted.partition) = (topic.0.to_vec().into(), index);
            }
            &mut request.producer
        }
        Action::Stage(request) => {
            for wanted in request.commit.iter_mut().flat_map(|commit| &mut commit.offsets) {
                let Some((topic, index, _)) = pick(wanted.partition) else { continue };
                (wanted.topic, wanted.partition) = (state.topic_name(topic).unwrap().into(), index);
            }
            &mut request.producer
        }
        Action::TimeOut(key) | Action::Complete(key) => {
            if let Some(latest) = state.transactions().all().nth(key.producer_id as usize).and_then(|id| id.latest) {
                *key = TransactionKey { producer_id: latest.producer_id, number: latest.number + key.number };
            }
            return;
        }
        Action::Expire(command) => {
            return command.producer_ids.extend(state.transactions().all().map(|id| id.producer_id));
        }
    };
    if let Some(producer) = producer.as_mut().filter(|producer| producer.producer_id >= 0)
        && let Some(stored) = state.transactions().by_id(&producer.transactional_id)
    {
        producer.producer_id = stored.producer_id;
        producer.producer_epoch += stored.producer_epoch;
    }
}

fn kind() -> impl Strategy<Value = Kind> {
    let broker = (1..4i32, 0..200i64);
    prop_oneof![
        2 => registration(),
        2 => broker.clone().prop_map(|(broker_id, broker_epoch)| {
            Kind::UnfenceBroker(UnfenceBroker { broker_id, broker_epoch })
        }),
        1 => broker.clone().prop_map(|(broker_id, broker_epoch)| {
            Kind::FenceBroker(FenceBroker { broker_id, broker_epoch })
        }),
        1 => (broker.clone(), 0..200u64).prop_map(|((broker_id, broker_epoch), index)| {
            Kind::MarkSynced(MarkSynced { broker_id, broker_epoch, index })
        }),
        1 => broker.prop_map(|(broker_id, broker_epoch)| {
            Kind::AllocateProducerIds(AllocateProducerIds { broker_id, broker_epoch, count: 10 })
        }),
        4 => topics(),
        4 => groups(),
        3 => consumer_groups(),
        3 => pauses::commands(),
        1 => limits::commands(),
        2 => streams::commands(),
        8 => links::commands(),
        3 => isr(),
        3 => moves(),
        3 => nodes(),
        8 => shares(),
        8 => tiering::commands(),
        16 => transactions(),
    ]
}

/// Broker epochs are indexes, which a generator cannot know; this makes most of them the current ones.
fn with_current_epochs(state: &State, kind: Kind) -> Kind {
    let current = |id: i32, given: i64| {
        let known = state.broker(thalweg_model::NodeId(id)).map(|broker| broker.epoch);
        known.filter(|_| given % 4 != 0).unwrap_or(given)
    };
    match kind {
        Kind::ChangeConsumerGroup(mut command) => {
            if let Some(group) = command.group.as_mut().filter(|group| group.version > 0) {
                let stored = state.all_records().find_map(|record| match record.kind? {
                    record::Kind::ConsumerGroup(stored) if stored.group_id == group.group_id => Some(stored.version),
                    _ => None,
                });
                group.version = stored.unwrap_or(0) + 1;
                command.previous_epoch = state.group(&group.group_id).map_or(0, |stored| stored.generation_id);
            }
            Kind::ChangeConsumerGroup(command)
        }
        Kind::RegisterBroker(mut command) => {
            if let Some(request) = &mut command.request {
                let given = i64::try_from(request.incarnation).unwrap_or(0);
                request.metadata_index = u64::try_from(current(request.broker_id, given)).unwrap_or(0);
                // Every other partition is known to lie somewhere.
                let count = request.log_dirs.len();
                for (at, (topic, index, _)) in state.partitions().enumerate().step_by(2) {
                    let topic_id = topic.0.to_vec().into();
                    let replicas = TopicPartitions { topic_id, partitions: vec![index], ..TopicPartitions::default() };
                    request.log_dirs[at / 2 % count].replicas.push(replicas);
                }
            }
            Kind::RegisterBroker(command)
        }
        Kind::UnfenceBroker(mut command) => {
            command.broker_epoch = current(command.broker_id, command.broker_epoch);
            Kind::UnfenceBroker(command)
        }
        Kind::FenceBroker(mut command) => {
            command.broker_epoch = current(command.broker_id, command.broker_epoch);
            Kind::FenceBroker(command)
        }
        Kind::WithdrawReplicas(mut command) => {
            command.broker_epoch = current(command.broker_id, command.broker_epoch);
            let successor = command.replicas[0].successor;
            let replicas = state.partitions().map(|(topic, partition, now)| WithdrawnReplica {
                topic_id: topic.0.to_vec().into(),
                partition,
                leader_epoch: now.leader_epoch.0,
                successor,
            });
            command.replicas = replicas.collect();
            Kind::WithdrawReplicas(command)
        }
        Kind::MarkSynced(mut command) => {
            command.broker_epoch = current(command.broker_id, command.broker_epoch);
            Kind::MarkSynced(command)
        }
        Kind::AllocateProducerIds(mut command) => {
            command.broker_epoch = current(command.broker_id, command.broker_epoch);
            Kind::AllocateProducerIds(command)
        }
        Kind::StartPlan(mut command) => {
            for step in &mut command.steps {
                let all: Vec<_> = state.partitions().collect();
                let pick = usize::try_from(step.partition).unwrap_or(0) % all.len().max(1);
                let Some((topic, index, partition)) = all.get(pick) else { continue };
                step.topic = state.topic_name(*topic).unwrap_or_default().to_owned();
                step.topic_id = topic.0.to_vec().into();
                step.partition = *index;
                step.from = partition.replicas.iter().map(|id| id.0).collect();
            }
            Kind::StartPlan(command)
        }
        Kind::AlterIsr(mut command) => {
            if let Some(wanted) = command.partitions.first_mut() {
                aim(state, wanted, &mut command.broker_id);
                wanted
                    .isr
                    .iter_mut()
                    .for_each(|member| member.broker_epoch = current(member.broker_id, member.broker_epoch));
            }
            command.broker_epoch = current(command.broker_id, command.broker_epoch);
            Kind::AlterIsr(command)
        }
        Kind::ReportDrained(_) => drained_report(state),
        Kind::ChangeRestorable(_) => undeletion::aim(state, kind),
        Kind::Share(mut command) => {
            command.action.iter_mut().for_each(|action| aim_share(state, action));
            Kind::Share(command)
        }
        Kind::Transaction(mut command) => {
            command.action.iter_mut().for_each(|action| aim_transaction(state, action));
            Kind::Transaction(command)
        }
        other => tiering::aim(state, streams::aim(state, links::aim(state, schemas::aim(state, other)))),
    }
}

/// Points a proposal at a partition that exists, mostly as its leader would.
fn aim(state: &State, wanted: &mut PartitionIsr, sender: &mut i32) {
    let pick = wanted.partition as usize;
    let count = state.partitions().count();
    let Some((topic, index, partition)) = state.partitions().nth(pick % count.max(1)) else { return };
    let record = partition.to_record(&topic.0, index);
    (wanted.topic_id, wanted.partition) = (record.topic_id, index);
    (wanted.leader_epoch, wanted.partition_epoch) =
        (record.leader_epoch, record.partition_epoch - i32::from(pick.is_multiple_of(7)));
    if !pick.is_multiple_of(5) && record.leader >= 0 {
        *sender = record.leader;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    /// Goal: nodes agree whatever their past. Method: one node runs through, one is rebuilt after each entry from what a
    /// store holds, one from a copy of all records; outcomes, states and rolling hashes are equal at every entry.
    #[test]
    fn three_nodes_with_different_pasts_agree(
        entries in prop::collection::vec((prop::collection::vec(prop_oneof![24 => kind(), 2 => schemas::commands(), 1 => undeletion::commands()], 1..4), any::<(u64, u64)>()), 1..100),
    ) {
        let mut nodes = [Machine::default(), Machine::default(), Machine::default()];
        let mut held = BTreeMap::new();
        for (i, (kinds, (seed_high, seed_low))) in entries.into_iter().enumerate() {
            let index = i as u64 + 1;
            let mut commands = Vec::new();
            if i == 0 {
                commands.push(command(features::founding_command([5; 16])));
            }
            commands.extend(kinds.into_iter().map(|kind| command(with_current_epochs(nodes[0].state(), kind))));
            let batch = CommandBatch { time_ms: i as i64, seed_high, seed_low, default_min_isr: 1, commands };
            let (records, outcomes) = apply(&mut nodes[0], index, &batch);
            for node in &mut nodes[1..] {
                prop_assert_eq!(&apply(node, index, &batch), &(records.clone(), outcomes.clone()));
            }
            store(&mut held, &records);
            let progress = nodes[0].progress();
            nodes[1] = Machine::restored(rebuilt(&held), nodes[1].progress());
            nodes[2] = Machine::restored(copied(nodes[2].state()), nodes[2].progress());
            for node in &nodes[1..] {
                prop_assert_eq!(node.state(), nodes[0].state());
                prop_assert_eq!(node.progress(), progress);
            }
        }
    }
}

/// A recording: entries as they stood in a log, each with its length before it.
fn entries(mut bytes: &[u8]) -> Vec<CommandBatch> {
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        let length = prost::decode_length_delimiter(&mut bytes).unwrap();
        batches.push(CommandBatch::decode(&bytes[..length]).unwrap());
        bytes = &bytes[length..];
    }
    batches
}

/// Outcomes, records and final state of a recording, in one number. It covers the records in the form of level 12, so that it
/// changes only when a decision does. The machine's own hash must cover the stored form.
fn digest(batches: &[CommandBatch]) -> u64 {
    let mut machine = Machine::default();
    let (mut digest, mut stored) = (StateHash::default(), StateHash::default());
    for (index, batch) in (1..).zip(batches) {
        let level = machine.state().feature_level(features::VERSION);
        for record in apply(&mut machine, index, batch).0 {
            digest.feed(&record.encode_at(12));
            stored.feed(&record.encode_at(level));
        }
    }
    assert_eq!(machine.progress().hash, stored);
    let of_changes = digest.0;
    machine.state().all_records().for_each(|record| digest.feed(&record.encode_at(12)));
    digest.feed(&of_changes.to_be_bytes());
    digest.0
}

/// Goal: a later version applies an old log as it was applied then (REPLICATION R3, R4). Method: a recorded log and the
/// digest it gave. If this fails, nodes of two versions would drift apart: put the change behind a feature level.
#[test]
fn recorded_commands_still_give_the_recorded_state() {
    let recordings: [(&[u8], &str); 15] = [
        (include_bytes!("../../golden/level-1.bin"), include_str!("../../golden/level-1.digest")),
        (include_bytes!("../../golden/level-4.bin"), include_str!("../../golden/level-4.digest")),
        (include_bytes!("../../golden/level-5.bin"), include_str!("../../golden/level-5.digest")),
        (include_bytes!("../../golden/level-6.bin"), include_str!("../../golden/level-6.digest")),
        (include_bytes!("../../golden/level-7.bin"), include_str!("../../golden/level-7.digest")),
        (include_bytes!("../../golden/level-8.bin"), include_str!("../../golden/level-8.digest")),
        (include_bytes!("../../golden/level-9.bin"), include_str!("../../golden/level-9.digest")),
        (include_bytes!("../../golden/level-10.bin"), include_str!("../../golden/level-10.digest")),
        (include_bytes!("../../golden/level-11.bin"), include_str!("../../golden/level-11.digest")),
        (include_bytes!("../../golden/level-12.bin"), include_str!("../../golden/level-12.digest")),
        (include_bytes!("../../golden/level-13.bin"), include_str!("../../golden/level-13.digest")),
        (include_bytes!("../../golden/level-14.bin"), include_str!("../../golden/level-14.digest")),
        (include_bytes!("../../golden/level-15.bin"), include_str!("../../golden/level-15.digest")),
        (include_bytes!("../../golden/level-16.bin"), include_str!("../../golden/level-16.digest")),
        (include_bytes!("../../golden/level-17.bin"), include_str!("../../golden/level-17.digest")),
    ];
    for (bytes, recorded) in recordings {
        let batches = entries(bytes);
        assert!(batches.iter().map(|batch| batch.commands.len()).sum::<usize>() > 500);
        assert_eq!(format!("{:016x}", digest(&batches)), recorded.trim());
    }
}

/// Goal: the recording fixes what transactions do, and not only how they are refused.
#[test]
fn the_level_9_recording_reaches_every_phase_of_a_transaction() {
    let (mut machine, mut text) = (Machine::default(), String::new());
    for (index, batch) in (1..).zip(entries(include_bytes!("../../golden/level-9.bin"))) {
        text += &format!("{:?}", apply(&mut machine, index, &batch).0);
    }
    for wanted in [
        "CompleteCommit",
        "CompleteAbort",
        "timed_out: true",
        "StagedOffset",
        "TransactionPartition",
        "TransactionalIdRemoved",
    ] {
        assert!(text.contains(wanted), "{wanted}");
    }
}

/// Makes a recording that begins a level below the present one and is raised to it on its way.
#[test]
#[ignore = "writes tests/golden"]
fn record_commands() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
    assert!(!RELEASED_LEVELS.contains(&features::LEVEL), "the recording of a released level never changes");
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    let mut machine = Machine::default();
    let mut bytes = Vec::new();
    let mut batches = Vec::new();
    const UNDELETION_AT: u64 = DEFAULTS_AT + defaults::STEP_COUNT;
    for i in 0..UNDELETION_AT + undeletion::STEP_COUNT {
        // Schemas depend on no other registry.
        let commands = if i < 2_000 { kind().boxed() } else { schemas::commands().boxed() };
        let kind = commands.new_tree(&mut runner).unwrap().current();
        let kind = match i {
            0 => features::founding_at([5; 16], features::LEVEL - 1),
            RAISED_AT => raise(machine.state()),
            _ if i + 1 == RAISED_AT => defaults::set_min_isr(Some("1")),
            UNDELETION_AT.. => undeletion::command_at(machine.state(), i - UNDELETION_AT),
            DEFAULTS_AT.. => defaults::command_at(machine.state(), i - DEFAULTS_AT),
            LIMITS_AT.. => limits::command_at(i - LIMITS_AT),
            PROTECTION_AT.. => protection::command_at(i - PROTECTION_AT),
            RECREATION_AT.. => recreation::command_at(machine.state(), i - RECREATION_AT),
            2_320.. => standby::command_at(machine.state(), i - 2_320),
            2_200..2_320 => handovers::command_at(machine.state(), i as usize - 2_200),
            2_100..2_200 => racks::command_at(machine.state(), i as usize - 2_100),
            // Not by chance before.
            _ if matches!(kind, Kind::RaiseLevel(_)) => Kind::DeleteGroup(DeleteGroup { group_id: "g".into() }),
            _ => with_current_epochs(machine.state(), kind),
        };
        let batch = CommandBatch {
            time_ms: i as i64 * 300,
            seed_high: i.wrapping_mul(0x9E37_79B9_7F4A_7C15),
            seed_low: !i,
            default_min_isr: 1,
            commands: vec![command(kind)],
        };
        let entry = batch.encode_at(machine.state().feature_level(features::VERSION));
        prost::encode_length_delimiter(entry.len(), &mut bytes).unwrap();
        bytes.extend(entry);
        apply(&mut machine, i + 1, &batch);
        batches.push(batch);
    }
    let dir = std::path::Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("tests/golden");
    assert_eq!(machine.state().feature_level(features::VERSION), features::LEVEL);
    std::fs::write(dir.join(format!("level-{}.bin", features::LEVEL)), bytes).unwrap();
    std::fs::write(dir.join(format!("level-{}.digest", features::LEVEL)), format!("{:016x}\n", digest(&batches)))
        .unwrap();
}

/// To the present level, as if every registered broker had said that it can do it.
fn raise(state: &State) -> Kind {
    let brokers = state.brokers().map(|(id, broker)| BrokerLevels {
        broker_id: id.0,
        broker_epoch: broker.epoch,
        levels: Some(Levels::ours()),
    });
    Kind::RaiseLevel(RaiseLevel {
        level: features::LEVEL,
        brokers: brokers.collect(),
        files: Some(defaults::files(state)),
    })
}

const RAISED_AT: u64 = 150;
const RECREATION_AT: u64 = 2_320 + standby::STEP_COUNT;
const PROTECTION_AT: u64 = RECREATION_AT + recreation::STEP_COUNT;
const LIMITS_AT: u64 = PROTECTION_AT + protection::STEP_COUNT;
const DEFAULTS_AT: u64 = LIMITS_AT + limits::STEP_COUNT;
const RELEASED_LEVELS: std::ops::RangeInclusive<u32> = 1..=16;
