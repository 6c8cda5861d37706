//! Heads, the bucket's owner, deleted topics, and the settings of tiered storage.

use bytes::Bytes;
use thalweg_proto::BUCKET_URL_KEY;
use thalweg_proto::v1::head_change::Kind as Change;

use super::*;

const URL: &str = "file:///bucket";
const ENABLE: &str = "remote.storage.enable";
const DEFAULT_ENABLE: &str = "log.remote.storage.enable";
const SWITCH_OFF: &[(&str, &str)] = &[(ENABLE, "false"), ("remote.log.delete.on.disable", "true")];
/// INVALID_UPDATE_VERSION.
const OUTDATED: i32 = 95;
/// INVALID_REQUEST.
const MALFORMED: i32 = 42;

impl Cluster {
    /// Owner 1 of its bucket, with the tiered topic `t`, which broker 1 leads and broker 2 follows.
    fn tiered() -> Cluster {
        let mut cluster = Cluster::unclaimed();
        assert!(cluster.claim(1, 0, URL));
        cluster
    }

    fn unclaimed() -> Cluster {
        let mut cluster = Cluster::new(2);
        cluster.set_defaults(&[(BUCKET_URL_KEY, URL)]).unwrap();
        cluster.create_one(assigned("t", &[&[1, 2]]));
        cluster.set("t", &[(ENABLE, "true")]).unwrap();
        cluster
    }

    fn set(&mut self, topic: &str, values: &[(&str, &str)]) -> Result<(), String> {
        self.alter_one(on_topic(topic, sets(values)))
    }

    fn set_defaults(&mut self, values: &[(&str, &str)]) -> Result<(), String> {
        self.alter_one(ConfigResource { kind: 4, changes: sets(values), ..Default::default() })
    }

    fn alter_one(&mut self, resource: ConfigResource) -> Result<(), String> {
        let (code, message) = self.alter(vec![resource]).remove(0);
        assert!([0, 40].contains(&code), "{code}: {message}");
        if code == 0 { Ok(()) } else { Err(message) }
    }

    fn claim(&mut self, owner: u64, recovery_index: u64, url: &str) -> bool {
        let claim = BucketClaim { owner, recovery_index, url: url.into() };
        self.apply(Kind::ClaimBucket(claim)).0 == Outcome::Done
    }

    /// As the leader of partition 0 of `t` would send them now.
    fn request(&self, kinds: impl IntoIterator<Item = Change>) -> HeadChanges {
        let PartitionRecord { leader, leader_epoch, .. } = self.partition("t", 0);
        let topic_id = self.topic_id("t");
        let change = |kind| HeadChange { topic_id: topic_id.clone(), partition: 0, leader_epoch, kind: Some(kind) };
        let broker_epoch = self.state().broker(NodeId(leader)).unwrap().epoch;
        HeadChanges { broker_id: leader, broker_epoch, changes: kinds.into_iter().map(change).collect() }
    }

    /// The error codes, and the number of records.
    fn send(&mut self, request: HeadChanges) -> (Vec<i32>, usize) {
        let (outcome, records) = self.apply(Kind::CommitHeads(request));
        let codes = match outcome {
            Outcome::CommittedHeads(results) => results.into_iter().map(|one| one.code).collect(),
            Outcome::Refused(refusal) => vec![refusal.code],
            other => panic!("{other:?}"),
        };
        (codes, records.len())
    }

    fn change_head(&mut self, kind: Change) -> i32 {
        self.send(self.request([kind])).0[0]
    }

    fn topic_id(&self, name: &str) -> Bytes {
        self.state().topic(name).unwrap().id.0.to_vec().into()
    }

    fn delete(&mut self, name: &str) {
        let topics = vec![TopicRef { name: name.into(), ..Default::default() }];
        self.apply(Kind::DeleteTopics(DeleteTopics { topics, ..Default::default() }));
    }

    fn stored(&self) -> impl Iterator<Item = Record> {
        self.state().all_records().filter_map(|record| record.kind)
    }

    fn head(&self) -> Option<BucketHead> {
        self.stored().find_map(|one| if let Record::BucketHead(head) = one { Some(head) } else { None })
    }

    /// Log start, end, last epoch and trimmed bytes.
    fn extent(&self) -> (i64, i64, i32, u64) {
        let head = self.head().unwrap();
        (head.log_start_offset, head.end_offset, head.last_epoch, head.trimmed_bytes)
    }

    fn owner(&self) -> u64 {
        self.stored().map(|one| if let Record::Bucket(bucket) = one { bucket.owner } else { 0 }).sum()
    }

    fn pending_deletions(&self) -> Vec<BucketTopicRecord> {
        let topic = |one| if let Record::BucketTopic(topic) = one { Some(topic) } else { None };
        self.stored().filter_map(topic).collect()
    }

    /// Stores what only a recovery writes.
    fn plant(&mut self, kind: Record) {
        let mut state = self.state().clone();
        state.replay_record(&thalweg_proto::v1::Record { kind: Some(kind) }).unwrap();
        self.machine = Machine::restored(state, self.machine.progress());
    }
}

fn sets(values: &[(&str, &str)]) -> Vec<ConfigChange> {
    values.iter().map(|(key, value)| change(key, Op::Set, Some(value))).collect()
}

/// Of owner 1, with ten bytes for each record.
fn head(commit: u64, end_offset: i64) -> BucketHead {
    let id = Some(ObjectId { owner: 1, commit, ..Default::default() });
    let newest = Some(ObjectEntry { id, end_offset, ..Default::default() });
    BucketHead { commit, end_offset, newest, uploaded_bytes: end_offset.unsigned_abs() * 10, ..Default::default() }
}

fn with_id(mut head: BucketHead, edit: fn(&mut ObjectId)) -> BucketHead {
    edit(head.newest.as_mut().unwrap().id.as_mut().unwrap());
    head
}

fn backup(commit: u64, end_offset: i64) -> BucketHead {
    BucketHead { is_backup: true, ..head(commit, end_offset) }
}

fn append(base_offset: i64, head: BucketHead) -> Change {
    Change::Upload(HeadUpload { head: Some(head), base_offset, replaces: false })
}

fn replace(head: BucketHead) -> Change {
    Change::Upload(HeadUpload { head: Some(head), base_offset: 0, replaces: true })
}

fn trim(log_start_offset: i64, trimmed_bytes: u64) -> Change {
    Change::Trim(HeadTrim { log_start_offset, trimmed_bytes })
}

#[track_caller]
fn refused(result: Result<(), String>, text: &str) {
    assert!(result.as_ref().is_err_and(|message| message.contains(text)), "{result:?} lacks '{text}'");
}

#[test]
fn an_append_must_be_the_next_commit_of_the_owner_and_begin_at_the_end() {
    let mut cluster = Cluster::tiered();
    assert_eq!(cluster.change_head(append(3, head(1, 10))), OUTDATED, "offsets 0 to 2 would be missing");
    assert_eq!(cluster.change_head(append(0, head(1, 10))), 0);
    let cases = [
        (append(10, head(3, 20)), OUTDATED),
        (append(10, with_id(head(1, 20), |id| id.attempt = 1)), OUTDATED),
        (append(9, head(2, 20)), OUTDATED),
        (append(11, head(2, 20)), OUTDATED),
        (append(10, head(2, 9)), OUTDATED),
        (append(10, with_id(head(2, 20), |id| id.owner = 2)), OUTDATED),
        (append(10, backup(2, 20)), OUTDATED),
        (append(10, with_id(head(2, 20), |id| id.commit = 3)), MALFORMED),
        (append(10, BucketHead { newest: None, ..head(2, 20) }), MALFORMED),
        (append(10, BucketHead { log_start_offset: 21, ..head(2, 20) }), MALFORMED),
        (append(10, BucketHead { trimmed_bytes: 201, ..head(2, 20) }), MALFORMED),
        (Change::Upload(HeadUpload::default()), MALFORMED),
    ];
    for (kind, code) in cases {
        assert_eq!(cluster.send(cluster.request([kind.clone()])), (vec![code], 0), "{kind:?}");
    }
    let both = cluster.request([append(10, head(2, 20)), append(20, head(3, 30))]);
    assert_eq!(cluster.send(both), (vec![0, 0], 1));
    assert_eq!(cluster.head(), Some(BucketHead { topic_id: cluster.topic_id("t"), ..head(3, 30) }));
}

#[test]
fn only_the_present_leader_changes_a_head_and_a_repeat_succeeds() {
    let mut cluster = Cluster::tiered();
    let applied = cluster.request([append(0, head(1, 10)), trim(2, 0)]);
    assert_eq!(cluster.send(applied.clone()), (vec![0, 0], 1));
    let late = cluster.request([append(10, head(2, 20)), trim(5, 0)]);
    let follower_epoch = cluster.state().broker(NodeId(2)).unwrap().epoch;
    assert_eq!(cluster.send(HeadChanges { broker_epoch: 0, ..late.clone() }), (vec![77], 0));
    assert_eq!(
        cluster.send(HeadChanges { broker_id: 2, broker_epoch: follower_epoch, ..late.clone() }),
        (vec![6, 6], 0)
    );
    cluster.fence(1);
    assert_eq!(cluster.send(late.clone()), (vec![74, 74], 0));
    assert_eq!(cluster.send(applied), (vec![0, 0], 0));
    assert_eq!(cluster.change_head(append(10, head(2, 15))), 0);
    cluster.delete("t");
    assert_eq!((cluster.send(late), cluster.head()), ((vec![100, 100], 0), None));
}

#[test]
fn a_trim_only_rises_and_survives_an_upload_that_it_overtook() {
    let mut cluster = Cluster::tiered();
    assert_eq!(cluster.change_head(trim(4, 7)), 0);
    assert_eq!(cluster.extent(), (4, 4, -1, 0));
    assert_eq!(cluster.change_head(append(4, head(1, 10))), 0);
    let request = cluster.request([trim(8, 50), trim(6, 20), append(10, head(2, 20))]);
    assert_eq!(cluster.send(request), (vec![0; 3], 1));
    assert_eq!(cluster.extent(), (8, 20, 0, 50));
    assert_eq!(cluster.send(cluster.request([trim(25, 0), append(20, head(3, 30))])).0, [0, OUTDATED]);
    assert_eq!(cluster.extent(), (25, 25, -1, 200));
}

/// Each upload has one object, so the commit number counts them.
#[test]
fn a_million_objects_take_one_record_and_expire_with_one_change_of_it() {
    let mut cluster = Cluster::tiered();
    assert_eq!(cluster.change_head(append(0, head(1, 10))), 0);
    let record_count = cluster.state().all_records().count();
    let topic_id = cluster.topic_id("t");
    cluster.plant(Record::BucketHead(BucketHead { topic_id, ..head(999_000, 9_990_000) }));
    for commit in 999_001..=1_000_000 {
        let end = 10 * commit as i64;
        assert_eq!(cluster.send(cluster.request([append(end - 10, head(commit, end))])), (vec![0], 1));
    }
    assert_eq!(cluster.send(cluster.request([trim(10_000_000, 100_000_000)])), (vec![0], 1));
    assert_eq!(cluster.state().all_records().count(), record_count);
    assert_eq!(cluster.extent(), (10_000_000, 10_000_000, 0, 100_000_000));
}

#[test]
fn a_trim_needs_a_tiered_partition_but_no_owner() {
    let mut cluster = Cluster::unclaimed();
    for kind in [append(0, with_id(head(1, 5), |id| id.owner = 0)), Change::Verified(BucketHead::default())] {
        assert_eq!(cluster.change_head(kind), OUTDATED);
    }
    cluster.set("t", SWITCH_OFF).unwrap();
    assert_eq!((cluster.change_head(trim(4, 0)), cluster.head()), (OUTDATED, None));
    cluster.set("t", &[(ENABLE, "true")]).unwrap();
    assert_eq!([trim(-1, 0), trim(4, 0)].map(|kind| cluster.change_head(kind)), [MALFORMED, 0]);
}

#[test]
fn history_is_replaced_only_while_the_topic_asks_for_its_deletion() {
    let mut cluster = Cluster::tiered();
    assert_eq!(cluster.send(cluster.request([append(0, head(1, 10)), trim(3, 0)])).0, [0, 0]);
    cluster.set("t", &SWITCH_OFF[1..]).unwrap();
    assert_eq!([head(2, 0), head(2, 10)].map(|head| cluster.change_head(replace(head))), [OUTDATED; 2]);
    cluster.set("t", SWITCH_OFF).unwrap();
    assert_eq!(cluster.change_head(replace(head(2, 0))), 0);
    assert_eq!(cluster.extent(), (0, 0, 0, 0));
}

#[test]
fn a_backup_is_replaced_by_a_copy_that_reaches_as_far() {
    let mut cluster = Cluster::tiered();
    cluster.set("t", &[("cleanup.policy", "compact")]).unwrap();
    let changes = [
        (append(0, head(1, 10)), OUTDATED),
        (append(0, backup(1, 10)), 0),
        (replace(backup(2, 9)), OUTDATED),
        (replace(head(2, 12)), OUTDATED),
        (replace(backup(2, 12)), 0),
    ];
    for (kind, code) in changes {
        assert_eq!(cluster.change_head(kind.clone()), code, "{kind:?}");
    }
}

#[test]
fn an_unverified_head_takes_nothing_but_its_verification() {
    let mut cluster = Cluster::tiered();
    let stale = BucketHead { topic_id: cluster.topic_id("t"), is_unverified: true, ..head(1, 10) };
    cluster.plant(Record::BucketHead(stale));
    let of_successor = Change::Verified(with_id(head(5, 50), |id| id.owner = 2));
    let early = cluster.request([append(0, head(1, 10)), append(10, head(2, 20)), trim(3, 0), of_successor]);
    assert_eq!(cluster.send(early), (vec![OUTDATED; 4], 0));
    let verify = cluster.request([Change::Verified(head(5, 50))]);
    assert_eq!([cluster.send(verify.clone()), cluster.send(verify)], [(vec![0], 1), (vec![0], 0)]);
    assert_eq!(cluster.change_head(Change::Verified(head(6, 60))), OUTDATED);
    assert_eq!(cluster.change_head(append(50, head(6, 60))), 0);

    let mut headless = Cluster::tiered();
    assert_eq!((headless.change_head(Change::Verified(head(5, 50))), headless.extent().1), (0, 50));
}

#[test]
fn a_claim_names_the_present_url_and_recovery_and_never_lowers_the_owner() {
    let mut cluster = Cluster::unclaimed();
    let claims = [(0, 0, URL), (2, 1, URL), (2, 0, "file:///other"), (2, 0, URL), (2, 0, URL), (1, 0, URL)];
    let taken = claims.map(|(owner, recovery_index, url)| cluster.claim(owner, recovery_index, url));
    assert_eq!((taken, cluster.owner()), ([false, false, false, true, true, false], 2));
}

#[test]
fn a_read_only_cluster_changes_nothing_in_the_bucket() {
    let mut cluster = Cluster::tiered();
    cluster.plant(Record::Bucket(BucketRecord { owner: 1, recovery_index: 0, is_read_only: true }));
    assert!(!cluster.claim(2, 0, URL));
    assert_eq!(cluster.change_head(append(0, head(1, 10))), OUTDATED);
    cluster.delete("t");
    assert_eq!(cluster.pending_deletions(), []);
}

#[test]
fn a_deleted_topic_is_remembered_if_it_may_have_objects() {
    let mut cluster = Cluster::tiered();
    cluster.change_head(append(0, head(1, 10)));
    cluster.set("t", SWITCH_OFF).unwrap();
    cluster.set_defaults(&[(DEFAULT_ENABLE, "true")]).unwrap();
    cluster.create(vec![topic("inherits", 1, 1), configured("plain", 1, &[(ENABLE, "false")])]);
    let mut expected = Vec::new();
    for name in ["t", "inherits", "plain"] {
        let topic_id = cluster.topic_id(name);
        let before = cluster.pending_deletions();
        cluster.delete(name);
        assert_eq!(cluster.pending_deletions(), before, "the objects stay while the topic can be restored");
        cluster.change_restorable(restorable_change::Kind::Purge(PurgeTopics { names: vec![name.into()] }));
        expected.push(BucketTopicRecord { topic_id, name: name.into(), index: cluster.index, removed: false });
    }
    expected.pop();
    expected.sort_by_key(|topic| topic.topic_id.clone());
    assert_eq!(cluster.pending_deletions(), expected);
    let emptied = expected.remove(0).topic_id;
    let forget = Kind::ForgetTopics(EmptiedTopics { topic_ids: vec![emptied.clone(), emptied, "x".into()] });
    assert_eq!([(); 2].map(|()| cluster.apply(forget.clone()).1.len()), [1, 0]);
    assert_eq!(cluster.pending_deletions(), expected);
}

#[test]
fn below_level_12_topics_take_only_what_earlier_releases_take() {
    let mut cluster = Cluster::at_level(11, 1);
    cluster.create_one(topic("t", 1, 1));
    let interval = "remote.upload.interval.ms";
    let lag = ("remote.copy.lag.ms", "5");
    for value in
        [(ENABLE, "true"), ("local.retention.ms", "5"), ("local.retention.bytes", "-1"), lag, (interval, "600000")]
    {
        refused(cluster.set("t", &[value]), "upgrade finalize");
        assert_eq!(cluster.create_one(configured("new", 1, &[value])).0, 40);
    }
    refused(cluster.alter_one(on_topic("t", vec![change(interval, Op::Delete, None)])), "upgrade finalize");
    cluster.set("t", &[(ENABLE, "false"), ("local.retention.ms", "-2"), ("remote.log.copy.disable", "true")]).unwrap();
    // Earlier coordinators apply this too. The leader refuses it before Raft.
    cluster.set_defaults(&[(DEFAULT_ENABLE, "true"), (BUCKET_URL_KEY, URL)]).unwrap();
    assert!(!cluster.claim(1, 0, URL));
    cluster.create_one(topic("inherits", 1, 1));
    cluster.delete("inherits");
    let of_level_12 = cluster.state().all_records().filter(|record| record.encode_at(12) != record.encode_at(13));
    assert_eq!(of_level_12.count(), 0);
}

#[test]
fn tiering_needs_a_bucket_of_the_whole_cluster() {
    let mut cluster = Cluster::new(1);
    cluster.create_one(topic("t", 1, 1));
    let way_out = "cluster config set remote.storage.url";
    refused(cluster.set_defaults(&[(DEFAULT_ENABLE, "true")]), way_out);
    assert_eq!(cluster.create_one(configured("waiting", 1, &[(ENABLE, "true")])).0, 0);
    cluster.delete("waiting");
    let to_empty = cluster.stored().filter(|record| matches!(record, Record::BucketTopic(_)));
    assert_eq!(to_empty.count(), 0, "without a bucket the topic has no objects to delete");
    for value in [(BUCKET_URL_KEY, URL), ("log.local.retention.ms", "5")] {
        let one_broker = ConfigResource { kind: 4, name: "1".into(), changes: sets(&[value]), replace_all: false };
        refused(cluster.alter_one(one_broker), "whole cluster");
    }
    refused(cluster.set_defaults(&[("log.remote.upload.interval.ms", "1")]), "at least 100");
    cluster.set_defaults(&[(BUCKET_URL_KEY, URL), (DEFAULT_ENABLE, "true")]).unwrap();
    cluster.set("t", &[(ENABLE, "true")]).unwrap();
}

#[test]
fn local_retention_of_a_tiered_topic_stays_within_the_total() {
    for (local, total) in [("local.retention.ms", "retention.ms"), ("local.retention.bytes", "retention.bytes")] {
        let mut cluster = Cluster::tiered();
        for (kept, all, is_valid) in
            [("5", "5", true), ("6", "5", false), ("-1", "5", false), ("-2", "5", true), ("9", "-1", true)]
        {
            assert_eq!(cluster.set("t", &[(local, kept), (total, all)]).is_ok(), is_valid, "{kept} of {all}");
        }
        refused(cluster.set("t", &[(total, "8")]), "must not exceed");
        cluster.set_defaults(&[(&format!("log.{local}"), "9"), (&format!("log.{total}"), "8")]).unwrap();
        assert_eq!(cluster.create_one(configured("short", 1, &[(ENABLE, "true"), (total, "1")])).0, 0);
        assert_eq!(cluster.create_one(configured("plain", 1, &[(local, "9")])).0, 0);
        refused(cluster.set("plain", &[(ENABLE, "true")]), "must not exceed");
    }
}

#[test]
fn switching_off_must_be_confirmed() {
    let mut cluster = Cluster::tiered();
    let way_out = "remote.log.delete.on.disable=true";
    refused(cluster.set("t", &SWITCH_OFF[..1]), way_out);
    refused(cluster.alter_one(on_topic("t", vec![change(ENABLE, Op::Delete, None)])), way_out);
    refused(cluster.alter_one(ConfigResource { replace_all: true, ..on_topic("t", Vec::new()) }), way_out);
    cluster.set("t", &[("remote.log.copy.disable", "true")]).unwrap();
    cluster.set_defaults(&[(DEFAULT_ENABLE, "true")]).unwrap();
    cluster.alter_one(ConfigResource { replace_all: true, ..on_topic("t", Vec::new()) }).unwrap();
    refused(cluster.set("t", &SWITCH_OFF[..1]), way_out);
    cluster.set("t", SWITCH_OFF).unwrap();
}

#[test]
fn compaction_stays_as_it_is_while_the_bucket_holds_records() {
    for (first, policy, other) in [(head(1, 10), "delete", "compact,delete"), (backup(1, 10), "compact", "delete")] {
        let mut cluster = Cluster::tiered();
        cluster.set("t", &[("cleanup.policy", policy)]).unwrap();
        assert_eq!(cluster.change_head(append(0, first)), 0);
        refused(cluster.set("t", &[("cleanup.policy", other)]), "holds records");
        cluster.set("t", &[("cleanup.policy", &format!("delete,{policy}"))]).unwrap();
        cluster.set("t", SWITCH_OFF).unwrap();
        assert_eq!(cluster.change_head(replace(head(2, 0))), 0);
        cluster.set("t", &[("cleanup.policy", other)]).unwrap();
    }
}

#[test]
fn the_url_stays_while_objects_may_remain() {
    let of_cluster = |changes, replace_all| ConfigResource { kind: 4, name: String::new(), changes, replace_all };
    let removals = [
        of_cluster(vec![change(BUCKET_URL_KEY, Op::Delete, None)], false),
        of_cluster(sets(&[(BUCKET_URL_KEY, "")]), false),
        of_cluster(sets(&[("log.retention.ms", "5")]), true),
    ];
    for removal in removals {
        let mut cluster = Cluster::tiered();
        refused(cluster.alter_one(removal.clone()), "'t' is tiered");
        cluster.change_head(append(0, head(1, 10)));
        cluster.set("t", SWITCH_OFF).unwrap();
        refused(cluster.alter_one(removal.clone()), "'t' may have objects");
        let topic_ids = vec![cluster.topic_id("t")];
        cluster.delete("t");
        refused(cluster.alter_one(removal.clone()), "'t' can still be restored");
        cluster.change_restorable(restorable_change::Kind::Purge(PurgeTopics { names: vec!["t".into()] }));
        refused(cluster.alter_one(removal.clone()), "deleted topic 't'");
        cluster.apply(Kind::ForgetTopics(EmptiedTopics { topic_ids }));
        cluster.set_defaults(&[(BUCKET_URL_KEY, "file:///moved")]).unwrap();
        assert_eq!(cluster.owner(), 1);
        cluster.alter_one(removal).unwrap();
        assert_eq!(cluster.owner(), 0);
    }
}
