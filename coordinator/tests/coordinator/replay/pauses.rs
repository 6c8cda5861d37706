//! Pauses and resumes of the groups that the other commands create.

use super::*;

pub(super) fn commands() -> impl Strategy<Value = Kind> {
    let id = prop::sample::select(vec!["g", "h", "s"]).prop_map(str::to_owned);
    let topic = (name(), prop::collection::vec(0..3i32, 0..2));
    let topics = prop::collection::vec(topic.prop_map(|(name, partitions)| SelectedTopic { name, partitions }), 0..2);
    (id, any::<bool>(), topics, name(), 0..3i32).prop_map(|(group_id, is_resume, topics, topic, partition)| {
        let first_offsets = vec![CommitOffset { topic: topic.clone(), partition, offset: 7, ..Default::default() }];
        let (user, subscribed_topics) = ("User:a".to_owned(), vec![topic]);
        Kind::ChangePause(ChangePause { group_id, is_resume, topics, first_offsets, user, subscribed_topics })
    })
}
