//! Cluster links: topics, promotion, offsets, ACLs and quotas.

use bytes::Bytes;
use thalweg_proto::v1::link_change::Kind as Change;
use thalweg_proto::v1::linked_partition_report::Kind as Report;

use super::*;

const LINK: Bytes = Bytes::from_static(&[7; 16]);
const EXISTS: i32 = 36;
const INVALID: i32 = 42;
const BEHIND: i32 = 1;
const IN_USE: i32 = 68;
const FENCED: i32 = 74;

fn link(name: &str) -> LinkRecord {
    let (bootstrap, topics) = (vec!["source:9092".to_owned()], vec![".*".to_owned()]);
    LinkRecord { name: name.into(), bootstrap, topics, source_cluster_id: "source".into(), ..Default::default() }
}

fn source(name: &str, partition_count: i32, configs: &[(&str, &str)]) -> SourceTopic {
    let configs = configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    SourceTopic {
        name: name.into(),
        source_topic_id: vec![1; 16].into(),
        partition_count,
        configs,
        failure: String::new(),
    }
}

fn names(names: &[&str]) -> LinkedTopicNames {
    LinkedTopicNames { names: names.iter().map(|name| (*name).to_owned()).collect() }
}

fn promotion(topics: &[&str], force: bool) -> Change {
    Change::Promote(LinkPromotion { names: names(topics).names, force })
}

impl Cluster {
    /// With one broker, and a link that copies the two partitions of `t`.
    fn linked() -> Cluster {
        let mut cluster = Cluster::new(1);
        cluster.link(Change::Create(link("old"))).unwrap();
        assert_eq!(cluster.follow(vec![source("t", 2, &[("retention.ms", "5"), ("segment.ms", "70000")])]), [0]);
        cluster
    }

    fn link(&mut self, kind: Change) -> Result<Vec<i32>, String> {
        self.other_link(LINK, kind)
    }

    fn other_link(&mut self, link_id: Bytes, kind: Change) -> Result<Vec<i32>, String> {
        let broker_epoch = self.state().broker(NodeId(1)).unwrap().epoch;
        let change = LinkChange {
            link_id,
            broker_id: 1,
            broker_epoch,
            replication_factor: 1,
            partitions_max: 10,
            kind: Some(kind),
        };
        match self.apply(Kind::ChangeLink(Box::new(change))) {
            (Outcome::ChangedLink(results), _) => Ok(results.into_iter().map(|one| one.code).collect()),
            (Outcome::Refused(refused), records) if records.is_empty() => Err(refused.message),
            other => panic!("{other:?}"),
        }
    }

    fn follow(&mut self, topics: Vec<SourceTopic>) -> Vec<i32> {
        self.link(Change::FollowTopics(SourceTopics { topics })).unwrap()
    }

    /// Also checks that a snapshot has the whole state.
    fn link_records(&self) -> Vec<Record> {
        let mut copy = State::default();
        self.state().all_records().for_each(|record| copy.replay_record(&record).unwrap());
        assert_eq!(copy, *self.state());
        let kinds = self.state().all_records().filter_map(|record| record.kind);
        kinds.filter(|record| format!("{record:?}").starts_with("Link")).collect()
    }

    fn linked_topic(&self, name: &str) -> LinkedTopicRecord {
        let named = |record| match record {
            Record::LinkedTopic(topic) if topic.name == name => Some(topic),
            _ => None,
        };
        self.link_records().into_iter().find_map(named).unwrap()
    }

    fn pause(&mut self, is_paused: bool) {
        let Record::Link(before) = self.link_records().remove(0) else { panic!() };
        let after = Some(LinkRecord { is_paused, ..before.clone() });
        let update = Change::Update(Box::new(LinkUpdate { before: Some(before), after }));
        self.link(update.clone()).unwrap();
        assert!(self.link(update).unwrap_err().contains("changed meanwhile"));
    }

    fn report_at(&mut self, partition: i32, leader_epoch: i32, kind: Report) -> i32 {
        let topic_id = self.linked_topic("t").topic_id;
        let reports = vec![LinkedPartitionReport { topic_id, partition, leader_epoch, kind: Some(kind) }];
        self.link(Change::Report(LinkedPartitionReports { reports })).unwrap()[0]
    }

    fn report(&mut self, partition: i32, kind: Report) -> i32 {
        self.report_at(partition, self.partition("t", partition).leader_epoch, kind)
    }

    fn force_promotion(&mut self) {
        self.link(promotion(&["t"], true)).unwrap();
        assert_eq!([0, 1].map(|partition| self.report(partition, Report::ClearedEndOffset(9))), [0, 0]);
    }

    /// In both partitions of `t`.
    fn copy_offset(&mut self, group_id: &str, is_share_group: bool, offset: i64) -> i32 {
        let topic_id = self.linked_topic("t").topic_id;
        let offset = |partition| SourceOffset {
            topic_id: topic_id.clone(),
            partition,
            offset,
            metadata: "m".into(),
            ..Default::default()
        };
        let groups = vec![SourceGroup {
            group_id: group_id.into(),
            is_share_group,
            offsets: vec![offset(0), offset(1)],
            ..Default::default()
        }];
        self.link(Change::FollowOffsets(SourceOffsets { groups })).unwrap()[0]
    }

    fn offsets(&self, group: &str) -> [Option<i64>; 2] {
        [0, 1].map(|partition| self.state().offset(group, "t", partition).map(|stored| stored.offset))
    }

    fn delete_linked(&mut self) {
        self.apply(Kind::DeleteTopics(DeleteTopics {
            deleter: None,
            empty_topic_ids: Vec::new(),
            topics: vec![TopicRef { name: "t".into(), ..Default::default() }],
        }));
    }

    fn grow_linked(&mut self) -> i32 {
        let topics = vec![GrowTopic { name: "t".into(), partitions: 9, assignments: Vec::new() }];
        let (outcome, _) = self.apply(Kind::CreatePartitions(CreatePartitions { topics, partitions_max: 10 }));
        let Outcome::GrownTopics(mut grown) = outcome else { panic!() };
        code_and_message(grown.remove(0).error).0
    }
}

#[test]
fn the_schema_settings_of_a_link_need_level_13() {
    for new in [
        LinkRecord { skips_schemas: true, ..link("old") },
        LinkRecord { schema_registry_url: "http://registry.example".into(), ..link("old") },
    ] {
        assert!(Cluster::at_level(12, 1).link(Change::Create(new.clone())).unwrap_err().contains("level 13"));
        Cluster::at_level(13, 1).link(Change::Create(new)).unwrap();
    }
}

#[test]
fn a_link_needs_level_12_a_free_name_and_another_cluster() {
    assert!(Cluster::at_level(11, 1).link(Change::Create(link("old"))).unwrap_err().contains("level 12"));
    let mut cluster = Cluster::linked();
    let own_id = cluster.state().cluster_id().unwrap().to_owned();
    for (wrong, cause) in [
        (link("old"), "exists already"),
        (link("a b"), "a link's name"),
        (link(""), "a link's name"),
        (LinkRecord { source_cluster_id: own_id, ..link("new") }, "another cluster"),
        (LinkRecord { topics: Vec::new(), ..link("new") }, "a pattern of topics"),
    ] {
        assert!(cluster.other_link(vec![8; 16].into(), Change::Create(wrong)).unwrap_err().contains(cause), "{cause}");
    }
}

#[test]
fn topics_follow_the_source_and_one_that_cannot_does_not_stop_the_others() {
    let mut cluster = Cluster::linked();
    cluster.create_one(topic("local", 1, 1));
    cluster.alter(vec![on_topic("t", vec![change("retention.ms", Op::Set, Some("6"))])]);
    assert_eq!(cluster.grow_linked(), 44);
    let grown = source("t", 3, &[("retention.ms", "5"), ("retention.bytes", "8")]);
    assert_eq!(cluster.follow(vec![source("local", 1, &[]), grown.clone(), source("u", 1, &[])]), [EXISTS, 0, 0]);
    let values = ["retention.ms", "retention.bytes", "segment.ms"].map(|key| cluster.config("t", key));
    assert_eq!(values, [Some("6"), Some("8"), None]);
    assert_eq!(cluster.partition("t", 2).leader, 1);

    let recreated = SourceTopic { source_topic_id: vec![2; 16].into(), partition_count: 4, ..grown };
    cluster.follow(vec![recreated.clone()]);
    assert!(cluster.link(promotion(&["u", "t"], false)).unwrap_err().contains("created again"));
    let old_id = cluster.linked_topic("t").topic_id;
    cluster.delete_linked();
    cluster.follow(vec![recreated]);
    let fresh = cluster.linked_topic("t");
    assert!(fresh.failure.is_empty() && fresh.topic_id != old_id);
}

#[test]
fn a_growing_copy_gives_offsets_only_to_the_groups_that_are_used_here() {
    let mut cluster = Cluster::linked();
    cluster.copy_offset("held", false, 5);
    cluster.subscribe("local", &["t"]);
    cluster.follow(vec![source("t", 3, &[])]);
    let offsets = ["held", "local"].map(|group| cluster.state().offset(group, "t", 2).map(|stored| stored.offset));
    assert_eq!(offsets, [None, Some(0)]);
}

#[test]
fn a_subscriber_of_the_source_starts_in_added_partitions_before_and_after_a_promotion() {
    let mut cluster = Cluster::linked();
    let offsets = vec![SourceOffset { topic_id: cluster.linked_topic("t").topic_id, offset: 5, ..Default::default() }];
    let group = |(id, has_subscribed): (&str, bool)| SourceGroup {
        group_id: id.into(),
        is_share_group: false,
        offsets: offsets.clone(),
        has_subscribed,
        subscription: None,
    };
    let groups = [("subscribes", true), ("assigns", false)].map(group).into();
    cluster.link(Change::FollowOffsets(SourceOffsets { groups })).unwrap();

    cluster.follow(vec![source("t", 3, &[])]);
    let starts = ["subscribes", "assigns"].map(|id| cluster.state().offset(id, "t", 2).map(|stored| stored.offset));
    assert_eq!(starts, [Some(0), None]);

    cluster.force_promotion();
    assert_eq!(cluster.report(2, Report::ClearedEndOffset(9)), 0);
    assert_eq!(cluster.grow(4), ["subscribes:3"]);
}

impl Cluster {
    fn copy_subscription(&mut self, id: &str, names: &[&str], patterns: &[&str]) -> i32 {
        let [names, patterns] = [names, patterns].map(|texts| texts.iter().map(|text| (*text).to_owned()).collect());
        let subscription = Some(SubscribedTopics { names, patterns });
        let groups =
            vec![SourceGroup { group_id: id.into(), has_subscribed: true, subscription, ..Default::default() }];
        self.link(Change::FollowOffsets(SourceOffsets { groups })).unwrap()[0]
    }

    fn topics_with_starts(&self, id: &str) -> Vec<String> {
        self.state().offsets_of(id).into_iter().flat_map(|topics| topics.keys().cloned()).collect()
    }
}

#[test]
fn a_copied_pattern_gives_starts_in_the_topics_that_no_member_saw_at_the_source() {
    for is_promoted in [false, true] {
        let mut cluster = Cluster::new(1);
        cluster.create_one(topic("local", 1, 1));
        cluster.link(Change::Create(link("old"))).unwrap();
        cluster.follow(vec![source("seen", 1, &[]), source("t", 2, &[])]);
        assert_eq!(cluster.copy_subscription("g", &["seen"], &[".*"]), 0);
        if is_promoted {
            cluster.force_promotion();
        }
        cluster.create_one(topic("later", 1, 1));

        cluster.match_pattern(1, Some(&["later", "local", "seen", "t"]));

        assert_eq!(cluster.topics_with_starts("g"), ["later", "t"], "promoted: {is_promoted}");
    }
}

#[test]
fn a_group_starts_in_a_missing_topic_that_it_last_named_at_the_source() {
    let mut cluster = Cluster::new(1);
    cluster.link(Change::Create(LinkRecord { is_standby: true, ..link("old") })).unwrap();
    cluster.follow(vec![source("t", 2, &[])]);
    for (id, topic) in [("runs-here", "other"), ("stopped-here", "other"), ("stopped-here", "")] {
        cluster.subscribe(id, &Vec::from_iter(Some(topic).filter(|name| !name.is_empty())));
    }
    let ids = ["names", "named", "stopped-here", "runs-here"];
    assert_eq!(ids.map(|id| cluster.copy_subscription(id, &["missing"], &[])), [0, 0, 0, IN_USE]);
    assert_eq!(["stopped-here", "runs-here"].map(|id| cluster.copy_offset(id, false, 5)), [0, BEHIND]);
    cluster.copy_subscription("named", &["other"], &[]);
    cluster.force_promotion();
    cluster.copy_subscription("too-late", &["missing"], &[]);

    cluster.create_one(topic("missing", 1, 1));

    assert_eq!(ids.map(|id| cluster.state().offset(id, "missing", 0).is_some()), [true, false, true, false]);
    assert!(cluster.state().group("too-late").is_none());
}

#[test]
fn a_group_that_has_only_a_subscription_does_not_expire_with_its_link() {
    let mut cluster = Cluster::linked();
    cluster.copy_subscription("g", &[], &[".*"]);
    cluster.time_ms += 10_000;
    cluster.force_promotion();
    cluster.link(Change::Remove(LinkRemoval {})).unwrap();

    let stays = [10_000, 0].map(|retention_ms| {
        cluster.apply(Kind::ExpireOffsets(ExpireOffsets { group_ids: vec!["g".into()], retention_ms }));
        cluster.state().group("g").is_some()
    });

    assert_eq!(stays, [true, false]);
}

/// Goal: teams can move one after another. Method: one link brings only the groups' subscriptions, and the next their offsets.
#[test]
fn a_subscription_from_a_deleted_link_does_not_keep_the_next_link_from_writing_the_group() {
    let mut cluster = Cluster::linked();
    let ids = ["waits", "joins", "commits"];
    assert_eq!(ids.map(|id| cluster.copy_subscription(id, &["t", "local"], &["t.*"])), [0; 3]);
    cluster.pause(true);
    cluster.delete_linked();
    cluster.link(Change::Remove(LinkRemoval {})).unwrap();
    cluster.create_one(topic("local", 1, 1));
    cluster.link(Change::Create(link("second"))).unwrap();
    cluster.follow(vec![source("t", 2, &[])]);
    cluster.subscribe("joins", &["t"]);
    cluster.subscribe("joins", &[]);
    cluster.commit("commits", 1);

    assert_eq!(ids.map(|id| cluster.copy_offset(id, false, 5)), [0, BEHIND, BEHIND]);
    assert_eq!(cluster.offsets("waits"), [Some(5); 2]);
}

#[test]
fn a_group_that_has_not_moved_yet_gets_offsets_in_a_promoted_topic_and_stays_with_the_link() {
    let mut cluster = Cluster::linked();
    cluster.copy_offset("held", false, 5);
    cluster.force_promotion();
    let before = cluster.link_records();
    assert_eq!(cluster.grow(3), ["held:2"]);
    assert_eq!(cluster.link_records(), before);
}

#[test]
fn a_promotion_raises_the_epochs_and_ends_with_the_last_cleared_partition() {
    let mut cluster = Cluster::linked();
    let epoch = cluster.partition("t", 0).leader_epoch;
    assert_eq!(cluster.report(0, Report::ClearedEndOffset(9)), INVALID);
    cluster.link(promotion(&["t"], false)).unwrap();
    cluster.link(Change::CancelPromotion(names(&["t"]))).unwrap();
    assert!(cluster.link(Change::StopCopying(names(&["t"]))).unwrap_err().contains("cancelled"));
    cluster.link(promotion(&["t"], false)).unwrap();
    assert_eq!(cluster.report(1, Report::Failure("diverged".into())), 0);
    assert!(cluster.link(Change::StopCopying(names(&["t"]))).unwrap_err().contains("diverged"));
    cluster.link(Change::Retry(names(&["t"]))).unwrap();
    for _ in 0..2 {
        cluster.link(Change::StopCopying(names(&["t"]))).unwrap();
        assert_eq!([0, 1].map(|index| cluster.partition("t", index).leader_epoch), [epoch + 1; 2]);
    }
    assert!(cluster.link(Change::CancelPromotion(names(&["t"]))).is_err());
    assert_eq!(cluster.report_at(0, epoch, Report::ClearedEndOffset(9)), FENCED);
    cluster.follow(vec![source("t", 3, &[])]);
    cluster.report(0, Report::ClearedEndOffset(9));
    assert_eq!(cluster.linked_topic("t").state(), LinkedTopicState::Clearing);
    assert!(cluster.link(Change::Remove(LinkRemoval {})).unwrap_err().contains("not promoted"));
    cluster.report(1, Report::ClearedEndOffset(9));
    assert!(cluster.linked_topic("t").is_promoted());
    assert_eq!((cluster.grow_linked(), cluster.config("t", "retention.ms")), (0, Some("5")));

    cluster.delete_linked();
    cluster.follow(vec![source("t", 2, &[])]);
    assert!(cluster.state().topic("t").is_none());
    cluster.link(Change::Remove(LinkRemoval {})).unwrap();
    assert_eq!(cluster.link_records(), []);
}

#[test]
fn a_completeness_time_from_a_clock_that_was_ahead_is_replaced() {
    let mut cluster = Cluster::linked();
    for age_ms in [0, 7] {
        assert_eq!(cluster.report(0, Report::CaughtUpMsAgo(age_ms)), 0);
    }
    let Some(Record::LinkedPartition(stored)) = cluster.link_records().pop() else { panic!() };
    assert_eq!(stored.caught_up_at_ms, cluster.time_ms - 7);
}

#[test]
fn a_late_report_does_not_lower_the_count_of_expired_offsets() {
    let mut cluster = Cluster::linked();
    let reports = [(3, 10), (8, 20), (3, 10)].map(|(count, end_offset)| ExpiredOffsets { count, end_offset });
    for expired in reports {
        assert_eq!(cluster.report(0, Report::Expired(expired)), 0);
    }
    let Some(Record::LinkedPartition(stored)) = cluster.link_records().pop() else { panic!() };
    assert_eq!(stored.expired, Some(reports[1]));
}

#[test]
fn a_paused_link_takes_nothing_from_the_source_but_can_be_promoted_by_force() {
    let mut cluster = Cluster::linked();
    cluster.report(0, Report::Failure("diverged".into()));
    cluster.pause(true);
    for refused in [Change::FollowTopics(SourceTopics::default()), promotion(&["t"], false)] {
        assert!(cluster.link(refused).unwrap_err().contains("thalweg link resume old"));
    }
    cluster.force_promotion();
    let topic = cluster.linked_topic("t");
    assert!(topic.is_promoted() && topic.is_forced);
}

#[test]
fn a_local_join_or_commit_ends_the_copying_of_a_group_until_the_group_is_deleted() {
    let mut cluster = Cluster::linked();
    cluster.commit("early", 1);
    for group in ["joins", "commits"] {
        assert_eq!([5, 4].map(|offset| cluster.copy_offset(group, false, offset)), [0, 0]);
    }
    let stored = cluster.state().offset("joins", "t", 0).unwrap();
    assert_eq!((stored.leader_epoch, stored.metadata.as_str()), (-1, "m"));
    cluster.commit("commits", 1);
    for (generation_id, members) in [(1, vec![GroupMember::default()]), (2, Vec::new())] {
        let group = Some(GroupRecord { group_id: "joins".into(), generation_id, members, ..Default::default() });
        assert_eq!(cluster.apply(Kind::SaveGeneration(SaveGeneration { group })).0, Outcome::Done);
    }
    let groups = ["early", "joins", "commits"];
    assert_eq!(groups.map(|group| cluster.copy_offset(group, false, 7)), [BEHIND; 3]);
    assert_eq!(groups.map(|group| cluster.copy_offset(group, false, 1)), [BEHIND, IN_USE, IN_USE]);
    assert_eq!(groups.map(|group| cluster.offsets(group)), [[Some(1), None], [Some(4); 2], [Some(1), Some(4)]]);

    cluster.apply(Kind::DeleteGroup(DeleteGroup { group_id: "commits".into() }));
    cluster.time_ms += 100;
    cluster.expire(&groups, 50);
    assert_eq!(groups.map(|group| cluster.copy_offset(group, false, 7)), [BEHIND, BEHIND, 0]);
    cluster.force_promotion();
    cluster.copy_offset("commits", false, 8);
    assert_eq!(cluster.offsets("commits"), [Some(7); 2]);
}

#[test]
fn copied_offsets_expire_only_a_whole_retention_after_the_link_has_released_them() {
    let mut cluster = Cluster::linked();
    let groups = ["idle", "moves"];
    assert_eq!(groups.map(|group| cluster.copy_offset(group, false, 4)), [0, 0]);
    assert_eq!(cluster.copy_offset("queue", true, 4), 0);
    let left_after = |cluster: &mut Cluster, ms| {
        cluster.time_ms += ms;
        cluster.expire(&groups, 50);
        let expiry = ShareExpiry { group_ids: vec!["queue".into()], retention_ms: 50 };
        let is_overdue = !cluster.apply(Kind::ExpireShareGroups(expiry)).1.is_empty();
        (groups.map(|group| cluster.offsets(group)[1]), is_overdue)
    };
    assert_eq!(left_after(&mut cluster, 100), ([Some(4); 2], false));
    cluster.commit("moves", 5);
    cluster.force_promotion();
    cluster.link(Change::Remove(LinkRemoval {})).unwrap();
    assert_eq!(left_after(&mut cluster, 49), ([Some(4); 2], false));
    assert_eq!(left_after(&mut cluster, 1), ([None; 2], true));
}

#[test]
fn a_share_group_is_copied_until_a_member_joins() {
    let mut cluster = Cluster::linked();
    assert_eq!([3, 4].map(|offset| cluster.copy_offset("queue", true, offset)), [0, 0]);
    let member = Some(ShareMemberRecord { member_id: "m".into(), ..Default::default() });
    let update = ShareGroupUpdate { group_id: "queue".into(), member, member_count_max: 1, ..Default::default() };
    cluster.apply(Kind::Share(ShareCommand { action: Some(share_command::Action::Update(update)) }));
    assert_eq!([4, 5].map(|offset| cluster.copy_offset("queue", true, offset)), [IN_USE, BEHIND]);
    let starts = cluster.state().all_records().filter_map(|record| match record.kind? {
        Record::SharePartition(partition) => Some(partition.state?.end_offset),
        _ => None,
    });
    assert_eq!(Vec::from_iter(starts), [4, 4]);
}

#[test]
fn a_link_changes_only_the_acls_and_quotas_that_it_created() {
    let mut cluster = Cluster::linked();
    let acl = |name: &str, removed| AclRecord {
        resource_type: 2,
        name: name.into(),
        pattern: 3,
        principal: "User:a".into(),
        host: "*".into(),
        operation: 3,
        permission: 3,
        removed,
    };
    let quota = |user: &str, value| QuotaRecord {
        user: Some(user.into()),
        client_id: None,
        key: "producer_byte_rate".into(),
        value,
    };
    let alter = |cluster: &mut Cluster, change| {
        cluster.apply(Kind::AlterSecurity(AlterSecurityRequest { change: Some(change) }))
    };
    let set_quota =
        |user| alter_security_request::Change::AlterQuotas(AlterQuotas { quotas: vec![quota(user, Some(1.0))] });
    let follow = |cluster: &mut Cluster, value: Option<f64>| {
        let acls = ["local", "copied"].map(|name| acl(name, value.is_none())).to_vec();
        let quotas = ["local", "copied", "edited"].map(|user| quota(user, value)).to_vec();
        assert_eq!(cluster.link(Change::FollowItems(SourceItems { acls, quotas })).unwrap(), [0; 5]);
        let items = cluster.state().all_records().filter_map(|record| match record.kind? {
            Record::Acl(acl) => Some(acl.name),
            Record::Quota(quota) => Some(format!("{}={}", quota.user(), quota.value())),
            _ => None,
        });
        Vec::from_iter(items).join(" ")
    };
    alter(&mut cluster, alter_security_request::Change::CreateAcls(CreateAcls { acls: vec![acl("local", false)] }));
    alter(&mut cluster, set_quota("local"));
    assert_eq!(follow(&mut cluster, Some(2.0)), "copied local copied=2 edited=2 local=1");
    alter(&mut cluster, set_quota("edited"));
    assert_eq!(follow(&mut cluster, Some(3.0)), "copied local copied=3 edited=1 local=1");
    assert_eq!(follow(&mut cluster, None), "local edited=1 local=1");
    assert_eq!(cluster.link_records().len(), 2);
}

#[test]
fn a_rewind_needs_stopped_groups_and_ends_that_were_read_after_the_hold_and_happens_once() {
    let mut cluster = Cluster::linked();
    assert_eq!([cluster.copy_offset("app", false, 8), cluster.copy_offset("queue", true, 8)], [0, 0]);
    cluster.force_promotion();
    let topic = cluster.linked_topic("t");
    let hold = Change::Hold(TopicsHold { topics: vec![topic.clone()], groups: vec!["app".into()], items: Vec::new() });
    assert!(cluster.link(hold.clone()).unwrap_err().contains("belongs to link 'old'"));
    cluster.link(Change::Remove(LinkRemoval {})).unwrap();
    cluster.link(Change::Create(link("back"))).unwrap();
    let rewind = |cluster: &Cluster| {
        let leader_epoch = cluster.partition("t", 0).leader_epoch;
        let partitions =
            [3, 9].map(|end| PartitionRewind { leader_epoch, common_end_offset: end, kept_end_offset: Some(end) });
        Change::Rewind(TopicRewind {
            topic_id: topic.topic_id.clone(),
            partitions: partitions.into(),
            deletes_topic: false,
        })
    };
    let early = rewind(&cluster);
    assert!(cluster.link(early.clone()).is_err());
    for (generation_id, members) in [(1, vec![GroupMember::default()]), (2, Vec::new())] {
        let group = Some(GroupRecord { group_id: "app".into(), generation_id, members, ..Default::default() });
        cluster.apply(Kind::SaveGeneration(SaveGeneration { group }));
        assert_eq!(cluster.link(hold.clone()).is_ok(), generation_id == 2);
    }
    assert!(cluster.link(early).unwrap_err().contains("election"));
    cluster.copy_offset("app", false, 1);
    cluster.link(rewind(&cluster)).unwrap();
    assert!(cluster.link(rewind(&cluster)).is_err() && cluster.link(hold).is_err());

    assert_eq!(cluster.offsets("app"), [Some(3), Some(8)]);
    let starts = cluster.state().all_records().filter_map(|record| match record.kind? {
        Record::SharePartition(partition) => Some(partition.state?.end_offset),
        _ => None,
    });
    assert_eq!(Vec::from_iter(starts), [3, 8]);
    assert_eq!((cluster.copy_offset("app", false, 5), cluster.offsets("app")), (0, [Some(5); 2]));
}

#[test]
fn a_missing_item_yields_only_to_force_and_a_finished_link_takes_no_late_change() {
    let mut cluster = Cluster::linked();
    let items = vec![MissingItem { kind: "schema".into(), ..Default::default() }];
    cluster.link(Change::NoteMissing(MissingChanges { added: items.clone(), removed: Vec::new() })).unwrap();
    cluster.link(promotion(&["t"], false)).unwrap();
    assert!(cluster.link(Change::StopCopying(names(&["t"]))).unwrap_err().contains("something is missing"));
    cluster.force_promotion();
    let finished = cluster.link_records();
    cluster.link(Change::NoteMissing(MissingChanges { added: Vec::new(), removed: items })).unwrap();
    assert_eq!(cluster.follow(vec![source("late", 1, &[])]), [INVALID]);
    assert_eq!(cluster.link_records(), finished);
}

#[test]
fn a_group_setting_follows_until_the_group_is_used_here() {
    let set = |cluster: &mut Cluster, value: Option<&str>| {
        let setting =
            ConfigRecord { name: "g".into(), key: "k".into(), value: value.map(Into::into), ..Default::default() };
        cluster.link(Change::FollowGroupSettings(SourceGroupSettings { settings: vec![setting] })).unwrap();
        cluster.state().config(config_record::Resource::Group, "g").and_then(|all| all.get("k").cloned())
    };
    let mut cluster = Cluster::linked();
    for value in [Some("1"), None, Some("2"), Some("3")] {
        assert_eq!(set(&mut cluster, value).as_deref(), value);
    }
    cluster.commit("g", 1);
    for value in [Some("4"), None] {
        assert_eq!(set(&mut cluster, value).as_deref(), Some("3"));
    }
}

#[test]
fn a_link_that_copied_wide_acls_at_level_12_goes_on_doing_so() {
    for (resource_type, name, pattern, is_wide) in
        [(2, "t", 3, false), (2, "*", 3, true), (5, "app", 4, true), (4, "kafka-cluster", 3, true)]
    {
        let mut cluster = Cluster::at_level(12, 1);
        cluster.link(Change::Create(LinkRecord { copies_acls: true, ..link("old") })).unwrap();
        let (name, principal, host) = (name.into(), "User:a".into(), "*".into());
        let acl =
            AclRecord { resource_type, name, pattern, principal, host, operation: 2, permission: 3, removed: false };
        assert_eq!(
            cluster.link(Change::FollowItems(SourceItems { acls: vec![acl], quotas: Vec::new() })).unwrap(),
            [0]
        );
        assert_eq!(cluster.apply(Kind::RaiseLevel(RaiseLevel { level: 13, ..Default::default() })).0, Outcome::Done);
        let Record::Link(after) = cluster.link_records().remove(0) else { panic!() };
        assert_eq!(after.copies_wide_acls, is_wide);
    }
}

#[test]
fn a_link_takes_back_its_promoted_topic_once_for_each_count() {
    let mut cluster = Cluster::linked();
    for reversal_count in [1, 2] {
        cluster.force_promotion();
        let topics = vec![LinkedTopicRecord { reversal_count, ..cluster.linked_topic("t") }];
        let hold = Change::Hold(TopicsHold { topics, ..Default::default() });
        cluster.link(hold.clone()).unwrap();
        assert!(cluster.linked_topic("t").needs_rewind);

        cluster.force_promotion();
        assert!(cluster.link(hold).unwrap_err().contains("belongs to link 'old'"));
    }
}

/// Goal: a failback never deletes a topic that may have taken records since its ends were read.
#[test]
fn a_failback_deletes_only_a_held_topic_in_the_epochs_of_its_ends() {
    let mut cluster = Cluster::linked();
    let deletion = |cluster: &Cluster| {
        let partitions = [0, 1].map(|index| PartitionRewind {
            leader_epoch: cluster.partition("t", index).leader_epoch,
            ..Default::default()
        });
        let topic_id = cluster.linked_topic("t").topic_id;
        Change::Rewind(TopicRewind { topic_id, partitions: partitions.into(), deletes_topic: true })
    };
    cluster.force_promotion();
    let while_writable = deletion(&cluster);
    assert!(cluster.link(while_writable.clone()).unwrap_err().contains("meanwhile"));

    let topics = vec![LinkedTopicRecord { reversal_count: 1, ..cluster.linked_topic("t") }];
    cluster.link(Change::Hold(TopicsHold { topics, ..Default::default() })).unwrap();
    assert!(cluster.link(while_writable).unwrap_err().contains("election"));
    let while_held = deletion(&cluster);
    assert!(Cluster::at_level(13, 1).link(while_held.clone()).unwrap_err().contains("level 14"));
    cluster.link(while_held.clone()).unwrap();
    assert!(cluster.state().topic("t").is_none());
    assert_eq!(cluster.link_records().len(), 1);

    assert_eq!(cluster.follow(vec![source("t", 2, &[])]), [0]);
    assert!(cluster.link(while_held).unwrap_err().contains("meanwhile"));
    assert!(cluster.state().topic("t").is_some());
}

#[test]
fn a_link_copies_protection_and_applies_what_its_source_accepted() {
    let mut cluster = Cluster::linked();
    let protected = |retention| vec![source("t", 2, &[("deletion.protection", "true"), ("retention.ms", retention)])];
    assert_eq!([cluster.follow(protected("5")), cluster.follow(protected("1"))], [[0], [0]]);
    assert_eq!(cluster.config("t", "retention.ms"), Some("1"));

    cluster.force_promotion();
    let topic = LinkedTopicRecord { reversal_count: 1, ..cluster.linked_topic("t") };
    cluster.link(Change::Hold(TopicsHold { topics: vec![topic.clone()], ..Default::default() })).unwrap();
    cluster.delete_linked();
    let partitions = [0, 1].map(|index| PartitionRewind {
        leader_epoch: cluster.partition("t", index).leader_epoch,
        ..Default::default()
    });
    let rewind = TopicRewind { topic_id: topic.topic_id, partitions: partitions.into(), deletes_topic: true };
    cluster.link(Change::Rewind(rewind)).unwrap();
    assert!(cluster.state().topic("t").is_none());
}

#[test]
fn a_standby_needs_level_14() {
    for new in [LinkRecord { is_standby: true, ..link("old") }, LinkRecord { is_reversing: true, ..link("old") }] {
        assert!(Cluster::at_level(13, 1).link(Change::Create(new.clone())).unwrap_err().contains("level 14"));
        Cluster::at_level(14, 1).link(Change::Create(new)).unwrap();
    }
}

#[test]
fn a_link_copies_topics_beyond_a_limit_and_changes_only_the_limits_that_it_created() {
    use super::limits::limit;

    let mut cluster = Cluster::linked();
    let follow = |cluster: &mut Cluster, partitions: Option<u32>| {
        let one = |name| partitions.map_or(LimitRecord::removal(name), |count| limit(name, &["t"], count));
        let limits = ["copied", "edited", "local"].map(one).to_vec();
        assert_eq!(cluster.link(Change::FollowLimits(SourceLimits { limits })).unwrap(), [0; 3]);
        Vec::from_iter(cluster.limits().iter().map(|one| format!("{}={}", one.name, one.partitions()))).join(" ")
    };
    cluster.set_limit(limit("local", &["t"], 1));
    assert_eq!(follow(&mut cluster, Some(2)), "copied=2 edited=2 local=1");
    assert_eq!(cluster.follow(vec![source("t", 3, &[]), source("t2", 3, &[])]), [0, 0]);

    cluster.set_limit(limit("edited", &["t"], 1));
    let full = LimitRecord { is_full: true, ..limit("copied", &["t"], 2) };
    assert_eq!(cluster.apply(Kind::MarkLimit(MarkLimit { limit: Some(full) })).1.len(), 1);
    assert_eq!(follow(&mut cluster, Some(3)), "copied=3 edited=1 local=1");
    assert_eq!(follow(&mut cluster, None), "edited=1 local=1");
}

#[test]
fn the_log_start_of_the_source_outlasts_the_link_and_goes_with_the_topic() {
    let mut cluster = Cluster::linked();
    assert_eq!(cluster.report(1, Report::SourceStartOffset(7)), 0);
    cluster.force_promotion();
    let topic_id = cluster.linked_topic("t").topic_id;
    cluster.link(Change::Remove(LinkRemoval {})).unwrap();
    let left = LinkedPartitionRecord { topic_id, partition: 1, source_start_offset: 7, ..Default::default() };
    assert_eq!(cluster.link_records(), [Record::LinkedPartition(left)]);

    cluster.delete_linked();
    assert_eq!(cluster.link_records(), []);
}
