//! Commands on restorable topics.

use super::*;

/// [`aim`] completes them.
pub(super) fn commands() -> impl Strategy<Value = Kind> {
    prop_oneof![
        4 => (name(), any::<bool>()).prop_map(|(name, accepts_loss)| undeletion(name, accepts_loss)),
        1 => name().prop_map(|name| change(restorable_change::Kind::Purge(PurgeTopics { names: vec![name] }))),
        1 => Just(change(restorable_change::Kind::Expire(ExpireRestorable {}))),
    ]
}

/// Unfences the brokers. Then deletes each of three topics, and restores it under its name, in place of another one, or
/// not at all.
pub(super) fn command_at(state: &State, step: u64) -> Kind {
    let Some(step) = step.checked_sub(UNFENCING_COUNT) else {
        let brokers = Vec::from_iter(state.brokers().map(|(_, broker)| broker));
        let broker = brokers[step as usize % brokers.len()];
        return Kind::UnfenceBroker(UnfenceBroker { broker_id: broker.id, broker_epoch: broker.epoch });
    };
    let name = format!("undone-{}", step / 5);
    let topic = NewTopic { name: name.clone(), partitions: 2, replication_factor: 1, ..NewTopic::default() };
    let creation = Kind::CreateTopics(CreateTopics { topics: vec![topic], partitions_max: 2 });
    let topics = vec![TopicRef { name: name.clone(), ..TopicRef::default() }];
    match (step % 5, step / 5) {
        (0, _) | (2, 1) => creation,
        (1, _) => Kind::DeleteTopics(DeleteTopics { topics, ..Default::default() }),
        (3, 0 | 1) => aim(state, undeletion(name, true)),
        (3, _) => change(restorable_change::Kind::Purge(PurgeTopics { names: vec![name] })),
        _ => change(restorable_change::Kind::Expire(ExpireRestorable {})),
    }
}

/// Points an undeletion at the last deleted topic, of whose first partition every broker has another part.
pub(super) fn aim(state: &State, mut kind: Kind) -> Kind {
    let Kind::ChangeRestorable(RestorableChange { kind: Some(restorable_change::Kind::Undelete(command)) }) = &mut kind
    else {
        return kind;
    };
    let topics = state.all_records().filter_map(|record| match record.kind? {
        record::Kind::Restorable(RestorableRecord {
            topic_id,
            part: Some(restorable_record::Part::Topic(topic)),
            ..
        }) => Some((topic.index, topic_id)),
        _ => None,
    });
    (command.index, command.topic_id) = topics.max().unwrap_or_default();
    command.replaced_id = state.topic(&command.name).map(|topic| topic.id.0.to_vec()).unwrap_or_default().into();
    command.brokers = Vec::from_iter(state.brokers().map(|(id, broker)| {
        let logs = vec![HeldLog { log_end_offset: id.0.into(), is_whole: true, ..HeldLog::default() }];
        HeldLogs { broker_id: id.0, broker_epoch: broker.epoch, logs }
    }));
    kind
}

fn undeletion(name: String, accepts_loss: bool) -> Kind {
    change(restorable_change::Kind::Undelete(Box::new(UndeleteTopic { name, accepts_loss, ..Default::default() })))
}

fn change(kind: restorable_change::Kind) -> Kind {
    Kind::ChangeRestorable(RestorableChange { kind: Some(kind) })
}

const UNFENCING_COUNT: u64 = 5;
pub(super) const STEP_COUNT: u64 = UNFENCING_COUNT + 15;

#[test]
fn the_level_17_recording_restores_topics() {
    let (mut machine, mut text) = (Machine::default(), String::new());
    for (index, batch) in (1..).zip(entries(include_bytes!("../../golden/level-17.bin"))) {
        text += &apply(&mut machine, index, &batch).1;
    }
    let last = Vec::from_iter(text.lines().rev().take(STEP_COUNT as usize));
    assert_eq!(text.matches("Undeleted {").count(), 2, "{last:#?}");
}
