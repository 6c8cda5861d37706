//! Commands that try to delete the records of a protected topic, and then lift its protection. They follow `recreation`.

use super::*;

pub(super) const STEP_COUNT: u64 = 10;

/// The command at `step`, from 0 on.
pub(super) fn command_at(step: u64) -> Kind {
    let name = String::from("protected");
    let alter = |kind: i32, settings: &[(&str, &str)]| {
        let set =
            |(key, value): &(&str, &str)| ConfigChange { key: (*key).into(), op: 0, value: Some((*value).into()) };
        let (name, changes) =
            (if kind == 2 { name.clone() } else { String::new() }, settings.iter().map(set).collect());
        let resources = vec![ConfigResource { kind, name, changes, replace_all: false }];
        Kind::AlterConfigs(AlterConfigs { resources, file_defaults: [("retention.ms".into(), "50".into())].into() })
    };
    match step {
        0 => {
            let configs = vec![ConfigEntry { key: KEY.into(), value: Some("true".into()) }];
            let topic = NewTopic { name, partitions: 1, replication_factor: 1, configs, ..NewTopic::default() };
            Kind::CreateTopics(CreateTopics { topics: vec![topic], partitions_max: 1 })
        }
        1 => alter(4, &[("log.retention.ms", "40")]),
        2 => alter(2, &[("retention.ms", "60")]),
        3 => alter(2, &[("retention.ms", "55")]),
        4 => alter(2, &[("cleanup.policy", "compact")]),
        5 => alter(2, &[("remote.log.delete.on.disable", "true")]),
        6 => alter(2, &[(KEY, "false"), ("segment.ms", "5")]),
        8 => alter(2, &[(KEY, "false")]),
        _ => Kind::DeleteTopics(DeleteTopics {
            topics: vec![TopicRef { name, ..TopicRef::default() }],
            ..Default::default()
        }),
    }
}

const KEY: &str = "deletion.protection";
