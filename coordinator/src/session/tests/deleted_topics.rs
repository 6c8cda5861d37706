//! What the session keeps of deleted topics.

use thalweg_model::{NodeId, TopicId};
use thalweg_proto::v1::command::Kind;

use super::*;

/// Goal: the memory for deleted topics does not depend on how fast they come and go. Method: no time passes.
#[test]
fn the_bounds_and_commits_of_deleted_topics_do_not_pile_up() {
    let mut leader = Leader::new();
    leader.with_topic();
    let mut used = vec![("t".to_owned(), report_and_commit(&mut leader, "t"))];
    for name in (0..1_000).map(|number| format!("short-{number}")) {
        let topic = NewTopic { name: name.clone(), partitions: 1, replication_factor: 1, ..NewTopic::default() };
        leader.apply(&command(Kind::CreateTopics(CreateTopics { topics: vec![topic], partitions_max: 9 })));
        used.push((name.clone(), report_and_commit(&mut leader, &name)));
        let topics = vec![TopicRef { name, ..TopicRef::default() }];
        leader.apply(&command(Kind::DeleteTopics(DeleteTopics { topics, ..Default::default() })));
    }

    let session = &leader.session;
    let has_log = |(_, id): &&(String, TopicId)| session.logs.last(*id, 0).is_some();
    let has_commit = |(name, _): &&(String, TopicId)| session.groups.journals().progress.windows(GROUP, name).is_some();
    assert!(has_log(&&used[0]) && has_commit(&&used[0]), "the topic that exists keeps both");
    let counts = [used.iter().filter(has_log).count(), used.iter().filter(has_commit).count()];
    assert!(counts.iter().all(|count| *count < 200), "{counts:?}");
}

fn report_and_commit(leader: &mut Leader, topic: &str) -> TopicId {
    let (now, state) = (leader.now, leader.machine.state());
    let id = state.topic(topic).unwrap().id;
    let bounds = LogBounds { topic_id: id.0.to_vec().into(), ..LogBounds::default() };
    leader.session.logs.report(now, state, NodeId(1), vec![bounds]);
    let offsets = vec![CommitOffset { topic: topic.into(), ..CommitOffset::default() }];
    leader.session.note_commit(now, state, &GroupCommit { group_id: GROUP.into(), offsets, ..GroupCommit::default() });
    id
}
