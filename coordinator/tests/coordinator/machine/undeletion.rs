//! Deleted topics that can be restored: their grace, their number, and what an undeletion returns.

use thalweg_model::TopicId;
use thalweg_proto::v1::restorable_change::Kind as Change;

use super::*;

const DAY_MS: i64 = 86_400_000;

impl Cluster {
    fn delete_as(&mut self, principal: &str, names: &[String], is_empty: bool) {
        let ids = names.iter().map(|name| self.state().topic(name).unwrap().id.0.to_vec().into());
        self.apply(Kind::DeleteTopics(DeleteTopics {
            empty_topic_ids: ids.filter(|_| is_empty).collect(),
            topics: names.iter().map(|name| TopicRef { name: name.clone(), ..TopicRef::default() }).collect(),
            deleter: Some(Deleter { principal: principal.into(), host: "h".into() }),
        }));
    }

    /// Deletes `t`, and returns the command that restores it from whole logs of 10 records on every broker.
    fn delete_t(&mut self) -> UndeleteTopic {
        let id = self.state().topic("t").unwrap().id;
        self.delete_as("ann", &["t".into()], false);
        let brokers = Vec::from_iter(self.state().brokers().map(|(broker, _)| self.held(broker.0, (0, 10))));
        UndeleteTopic {
            topic_id: id.0.to_vec().into(),
            index: self.index,
            name: "t".into(),
            brokers,
            ..Default::default()
        }
    }

    fn held(&self, broker_id: i32, (leader_epoch, log_end_offset): (i32, i64)) -> HeldLogs {
        let logs = vec![HeldLog { leader_epoch, log_end_offset, is_whole: true, ..Default::default() }];
        HeldLogs { broker_id, broker_epoch: self.state().broker(NodeId(broker_id)).unwrap().epoch, logs }
    }

    pub(super) fn change_restorable(&mut self, change: Change) -> Outcome {
        self.apply(Kind::ChangeRestorable(RestorableChange { kind: Some(change) })).0
    }

    /// Also checks that a refusal changes nothing.
    fn undelete(&mut self, command: &UndeleteTopic) -> Result<UndeleteResponse, (i32, String)> {
        let before = self.state().clone();
        match self.change_restorable(Change::Undelete(Box::new(command.clone()))) {
            Outcome::Undeleted { response, .. } => Ok(*response),
            Outcome::Refused(refused) if *self.state() == before => Err((refused.code, refused.message)),
            other => panic!("{other:?}"),
        }
    }

    /// Their names, sorted.
    fn restorable(&self) -> Vec<String> {
        let parts = self.state().all_records().filter_map(|record| match record.kind? {
            Record::Restorable(RestorableRecord { part: Some(restorable_record::Part::Topic(topic)), .. }) => {
                Some(topic.name)
            }
            _ => None,
        });
        let mut names = Vec::from_iter(parts);
        names.sort();
        names
    }

    fn restorable_at(&mut self, time_ms: i64) -> Vec<String> {
        self.time_ms = time_ms;
        self.change_restorable(Change::Expire(ExpireRestorable {}));
        self.restorable()
    }

    fn set_grace(&mut self, ms: &str) {
        let changes = vec![change("delete.topic.grace.ms", Op::Set, Some(ms))];
        assert_eq!(codes(self.alter(vec![ConfigResource { kind: 4, changes, ..Default::default() }])), [0]);
    }

    fn offset_in(&self, group: &str, topic: &str) -> Option<i64> {
        self.state().offset(group, topic, 0).map(|stored| stored.offset)
    }
}

fn with_t() -> Cluster {
    let mut cluster = Cluster::new(3);
    let configs = configured("t", 3, &[("segment.ms", "7000")]).configs;
    assert_eq!(cluster.create_one(NewTopic { configs, ..assigned("t", &[&[1, 2, 3]]) }).0, 0);
    cluster.commit("g", 4);
    cluster
}

#[test]
fn a_topic_returns_with_its_id_its_settings_and_the_positions_of_a_group_that_has_expired() {
    let mut cluster = with_t();
    for round in 1..=2 {
        let (before, command) = (cluster.partition("t", 0), cluster.delete_t());
        cluster.expire(&["g"], 0);
        assert!(cluster.state().topic("t").is_none() && cluster.state().group("g").is_none());

        let response = cluster.undelete(&command).unwrap();
        let after = cluster.partition("t", 0);
        assert_eq!(cluster.state().topic("t").unwrap().id, TopicId(command.topic_id[..].try_into().unwrap()));
        assert_eq!((after.isr, after.leader), (vec![1, 2, 3], 1), "round {round}");
        assert!(after.leader_epoch > before.leader_epoch && after.partition_epoch > before.partition_epoch);
        assert_eq!((cluster.config("t", "segment.ms"), cluster.offset_in("g", "t")), (Some("7000"), Some(4)));
        assert!(cluster.state().group("g").is_some() && response.group_ids == ["g"]);
        assert!(cluster.restorable().is_empty() && cluster.undelete(&command).unwrap_err().0 == 100);
    }
}

#[test]
fn the_grace_is_a_day_at_most_the_retention_and_follows_its_setting() {
    let mut cluster = Cluster::new(1);
    let short = [("retention.ms", "5000"), ("cleanup.policy", "compact")];
    cluster.create(vec![topic("a", 1, 1), configured("compacted", 1, &short), configured("short", 1, &short[..1])]);
    cluster.create_one(configured("held", 1, &[short[0], ("retention.groups", "g")]));
    cluster.delete_as("ann", &["a", "compacted", "held", "short"].map(String::from), false);
    assert_eq!(cluster.restorable_at(5_999), ["a", "compacted", "held", "short"]);
    assert_eq!(cluster.restorable_at(6_000), ["a", "compacted", "held"]);
    cluster.change_restorable(Change::Purge(PurgeTopics { names: vec!["a".into(), "held".into()] }));
    assert_eq!(cluster.restorable_at(DAY_MS + 999), ["compacted"]);
    assert!(cluster.restorable_at(DAY_MS + 1_000).is_empty());

    cluster.create(vec![topic("before", 1, 1), topic("after", 1, 1)]);
    cluster.delete_as("ann", &["before".into()], false);
    cluster.set_grace("0");
    cluster.delete_as("ann", &["after".into()], false);
    assert_eq!(cluster.restorable(), ["before"]);
    assert!(cluster.restorable_at(0).is_empty());
    assert!(cluster.state().all_records().all(|record| !matches!(record.kind, Some(Record::Restorable(_)))));
}

#[test]
fn a_deletion_is_final_below_level_17() {
    let mut cluster = Cluster::at_level(16, 1);
    cluster.create_one(topic("t", 1, 1));
    cluster.delete_t();
    assert!(cluster.restorable().is_empty());
}

#[test]
fn a_test_suite_displaces_empty_topics_and_then_its_own_short_lived_ones() {
    let mut cluster = Cluster::new(1);
    let churn = |cluster: &mut Cluster, principal: &str, names: Vec<String>, lifetime_ms: i64, is_empty: bool| {
        cluster.create(names.iter().map(|name| topic(name, 1, 1)).collect());
        cluster.time_ms += lifetime_ms;
        cluster.delete_as(principal, &names, is_empty);
    };
    churn(&mut cluster, "ann", vec!["anns".into()], 1, false);
    churn(&mut cluster, "suite", vec!["long-lived".into()], DAY_MS, false);
    churn(&mut cluster, "ann", vec!["empty".into()], 1, true);
    for batch in 0..3 {
        churn(&mut cluster, "suite", (0..499).map(|number| format!("t{batch}-{number}")).collect(), 1, false);
    }
    let names = cluster.restorable();
    assert_eq!((names.len(), &names[..2]), (1_000, &["anns".to_owned(), "long-lived".to_owned()][..]));
    assert!(names[2..].iter().all(|name| !name.starts_with("t0")));
}

#[test]
fn the_surviving_logs_elect_and_a_loss_needs_consent() {
    let mut cluster = with_t();
    cluster.fence(3);
    let command = cluster.delete_t();
    let mut outdated = cluster.held(2, (0, 10));
    outdated.broker_epoch -= 1;
    let mut torn = cluster.held(2, (0, 3));
    torn.logs[0].is_whole = false;
    let wiped = HeldLogs { logs: Vec::new(), ..cluster.held(1, (0, 0)) };
    for brokers in [vec![wiped.clone()], vec![outdated], vec![cluster.held(3, (0, 10))], vec![torn.clone()]] {
        let (code, message) = cluster.undelete(&UndeleteTopic { brokers, ..command.clone() }).unwrap_err();
        assert!(code == 44 && message.contains("--accept-data-loss"), "{message}");
    }

    // The log of broker 3 ends in a later epoch, but it was not in sync.
    let brokers = vec![wiped.clone(), cluster.held(2, (0, 10)), cluster.held(3, (1, 12))];
    assert!(cluster.undelete(&UndeleteTopic { brokers, ..command }).unwrap().partitions[0].is_complete);
    let partition = cluster.partition("t", 0);
    assert_eq!((partition.leader, partition.isr, partition.elr), (2, vec![2], vec![]));
    assert_eq!(cluster.state().offset("g", "t", 0).unwrap().loss_epoch, 0);

    let command = UndeleteTopic { brokers: vec![wiped, torn], accepts_loss: true, ..cluster.delete_t() };
    let report = cluster.undelete(&command).unwrap().partitions.remove(0);
    assert_eq!((report.is_complete, report.log_end_offset, report.known_end_offset), (false, 3, 4));
    assert_eq!(cluster.state().offset("g", "t", 0).unwrap().loss_epoch, cluster.partition("t", 0).leader_epoch);
}

#[test]
fn a_removed_broker_is_replaced_by_another() {
    let mut cluster = Cluster::new(3);
    cluster.create_one(assigned("t", &[&[1, 2]]));
    let mut command = cluster.delete_t();
    command.brokers.truncate(2);
    cluster.fence(1);
    let removal = cluster.apply(Kind::UnregisterBroker(UnregisterBroker { broker_id: 1 }));
    assert_eq!(removal.0, Outcome::Done);
    cluster.undelete(&command).unwrap();
    let partition = cluster.partition("t", 0);
    assert_eq!((partition.replicas, partition.isr), (vec![2, 3], vec![2]));
}

#[test]
fn a_taken_name_needs_another_name_or_a_replacement_that_can_be_undone() {
    let mut cluster = with_t();
    let command = cluster.delete_t();
    cluster.create_one(configured("t", 3, &[("deletion.protection", "true")]));
    cluster.commit("g", 9);
    let newcomer = cluster.state().topic("t").unwrap().id;
    let replacing = UndeleteTopic { replaced_id: newcomer.0.to_vec().into(), ..command.clone() };
    assert_eq!(cluster.undelete(&command).unwrap_err().0, 36);
    assert_eq!(
        cluster.undelete(&UndeleteTopic { replaced_id: vec![1; 16].into(), ..command.clone() }).unwrap_err().0,
        36
    );
    assert_eq!(cluster.undelete(&UndeleteTopic { name: "a/b".into(), ..command.clone() }).unwrap_err().0, 17);
    assert!(cluster.undelete(&replacing).unwrap_err().1.contains("deletion.protection"));

    cluster.alter(vec![on_topic("t", vec![change("deletion.protection", Op::Delete, None)])]);
    assert_eq!(cluster.undelete(&replacing).unwrap().moved_group_ids, ["g"]);
    assert_eq!((cluster.offset_in("g", "t"), cluster.restorable()), (Some(4), vec!["t".to_owned()]));

    let beside = UndeleteTopic { topic_id: replacing.replaced_id, index: cluster.index, name: "u".into(), ..command };
    cluster.undelete(&beside).unwrap();
    assert_eq!((cluster.offset_in("g", "t"), cluster.offset_in("g", "u")), (Some(4), Some(9)));
    assert_eq!((cluster.state().topic("u").unwrap().id, cluster.config("u", "segment.ms")), (newcomer, None));
}

#[test]
fn an_undeletion_obeys_the_limits_of_its_new_name() {
    let mut cluster = with_t();
    cluster.set_limit(limits::limit("team", &["t"], 1));
    let command = cluster.delete_t();
    assert_eq!(cluster.create_one(topic("t2", 1, 1)).0, 0);
    assert!(cluster.undelete(&command).unwrap_err().1.contains("limit 'team'"));
    cluster.undelete(&UndeleteTopic { name: "u".into(), ..command }).unwrap();
}
