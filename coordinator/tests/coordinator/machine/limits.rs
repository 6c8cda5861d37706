//! What a limit on topic prefixes refuses.

use super::*;

const REFUSED: i32 = 44;

pub(super) fn limit(name: &str, prefixes: &[&str], partitions: u32) -> LimitRecord {
    let prefixes = prefixes.iter().map(|prefix| (*prefix).to_owned()).collect();
    LimitRecord { name: name.into(), prefixes, partitions: Some(partitions), ..Default::default() }
}

impl Cluster {
    pub(super) fn set_limit(&mut self, limit: LimitRecord) -> i32 {
        match self.apply(Kind::ChangeLimit(ChangeLimit { limit: Some(limit) })).0 {
            Outcome::Refused(refused) => refused.code,
            _ => 0,
        }
    }

    pub(super) fn limits(&self) -> Vec<LimitRecord> {
        let kinds = self.state().all_records().filter_map(|record| record.kind);
        kinds.filter_map(|kind| if let Record::Limit(limit) = kind { Some(limit) } else { None }).collect()
    }

    fn add_partitions(&mut self, totals: &[(&str, i32)]) -> Vec<i32> {
        let topics = totals.iter().map(|&(name, partitions)| GrowTopic {
            name: name.into(),
            partitions,
            assignments: Vec::new(),
        });
        let command = CreatePartitions { topics: topics.collect(), partitions_max: 10 };
        let Outcome::GrownTopics(grown) = self.apply(Kind::CreatePartitions(command)).0 else { panic!() };
        grown.into_iter().map(|one| code_and_message(one.error).0).collect()
    }

    fn move_to(&mut self, topic: &str, replicas: &[i32]) -> i32 {
        let wanted = Reassignment {
            topic: topic.into(),
            partition: 0,
            replicas: replicas.to_vec(),
            cancel: replicas.is_empty(),
        };
        let request = AlterReassignmentsRequest { partitions: vec![wanted], fixed_replication_factor: false };
        let Outcome::Reassigned(mut moved) = self.apply(Kind::AlterReassignments(request)).0 else { panic!() };
        code_and_message(moved.remove(0).error).0
    }
}

#[test]
fn a_limit_needs_level_16_and_a_valid_definition() {
    let mut older = Cluster::at_level(15, 1);
    assert!(older.set_limit(limit("a", &["a."], 1)) != 0 && older.limits().is_empty());

    let mut cluster = Cluster::new(1);
    let without_caps = LimitRecord { partitions: None, ..limit("a", &["a."], 1) };
    for wrong in
        [limit("", &["a"], 1), limit("a", &[""], 1), limit("a", &["a*"], 1), limit("a", &["a"], 0), without_caps]
    {
        assert_eq!(cluster.set_limit(wrong.clone()), 42, "{wrong:?}");
    }
    assert_eq!(cluster.set_limit(LimitRecord { is_full: true, ..limit("a", &["b", "a", "b"], 1) }), 0);
    assert_eq!(cluster.limits(), [limit("a", &["a", "b"], 1)]);
}

#[test]
fn partitions_count_once_over_all_prefixes_and_within_one_request() {
    let mut cluster = Cluster::new(1);
    cluster.create_one(topic("a.x.old", 2, 1));
    cluster.set_limit(limit("team", &["a.", "a.x", "dlq.a."], 6));
    let answered =
        cluster.create(vec![topic("a.1", 2, 1), topic("dlq.a.1", 3, 1), topic("ab", 9, 1), topic("dlq.a.2", 1, 1)]);
    assert!(answered[1].1.starts_with("limit 'team' allows 6 partitions; its topics have 4"), "{answered:?}");
    assert_eq!(codes(answered), [0, REFUSED, 0, 0]);
    assert_eq!(cluster.add_partitions(&[("a.1", 3), ("dlq.a.2", 2), ("ab", 10)]), [0, REFUSED, 0]);
    assert_eq!(cluster.create_one(assigned("a.2", &[&[1]])).0, REFUSED);
    assert_eq!(cluster.create_one(topic("a.1", 1, 1)).0, 36, "an existing topic is reported as such");

    let topics = vec![TopicRef { name: "a.x.old".into(), ..Default::default() }];
    cluster.apply(Kind::DeleteTopics(DeleteTopics { topics, ..Default::default() }));
    cluster.set_limit(limit("wider", &["a"], 14));
    assert!(cluster.create_one(topic("a.2", 2, 1)).1.contains("limit 'wider'"));
    cluster.set_limit(LimitRecord::removal("wider"));
    assert_eq!(cluster.create_one(topic("a.2", 2, 1)).0, 0);
}

#[test]
fn only_new_partitions_and_moves_that_take_replicas_away_need_the_least_replicas() {
    let mut cluster = Cluster::new(4);
    assert_eq!(codes(cluster.create(vec![assigned("a.one", &[&[1]]), assigned("a.four", &[&[1, 2, 3, 4]])])), [0, 0]);
    cluster.set_limit(LimitRecord { min_replicas: Some(3), ..limit("team", &["a."], 100) });
    let answered =
        cluster.create(vec![topic("a.1", 1, 2), assigned("a.2", &[&[1, 2]]), topic("a.3", 1, 3), topic("b", 1, 1)]);
    assert!(answered[0].1.starts_with("limit 'team' needs at least 3 replicas"), "{answered:?}");
    assert_eq!(codes(answered), [REFUSED, REFUSED, 0, 0]);
    assert_eq!(cluster.add_partitions(&[("a.one", 2), ("a.3", 2)]), [REFUSED, 0]);

    assert_eq!([cluster.move_to("a.four", &[1, 2]), cluster.move_to("a.four", &[1, 2, 3])], [REFUSED, 0]);
    let moves: [&[i32]; 4] = [&[2], &[], &[1, 2, 3], &[]];
    assert_eq!(moves.map(|replicas| cluster.move_to("a.one", replicas)), [0; 4]);
}

#[test]
fn a_mark_holds_only_for_the_definition_that_it_was_made_for() {
    let mut cluster = Cluster::new(1);
    let sized = |bytes, is_full| LimitRecord { bytes, is_full, ..limit("a", &["a"], 1) };
    cluster.set_limit(sized(Some(2), false));
    for (marked_bytes, is_full) in [(1, false), (2, true)] {
        cluster.apply(Kind::MarkLimit(MarkLimit { limit: Some(sized(Some(marked_bytes), true)) }));
        assert_eq!(cluster.limits(), [sized(Some(2), is_full)]);
    }
    for (bytes, is_full) in [(Some(3), true), (None, false)] {
        cluster.set_limit(sized(bytes, false));
        assert_eq!(cluster.limits(), [sized(bytes, is_full)]);
    }
    cluster.set_limit(LimitRecord::removal("a"));
    cluster.apply(Kind::MarkLimit(MarkLimit { limit: Some(sized(None, true)) }));
    assert_eq!(cluster.limits(), []);
}
