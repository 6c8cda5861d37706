//! Commands that change the defaults which the cluster takes from files, and leave the minimum ISR unset.

use super::*;

pub(super) const STEP_COUNT: u64 = 100;

/// The command at `step`, from 0 on. The brokers restart in turn with a shorter retention, which a protected topic refuses
/// until it is open.
pub(super) fn command_at(state: &State, step: u64) -> Kind {
    let restart = |broker: &BrokerRecord| {
        let dir = |dir_id: &bytes::Bytes| LogDir { dir_id: dir_id.clone(), ..LogDir::default() };
        let request = RegisterBrokerRequest {
            broker_id: broker.id,
            incarnation: broker.incarnation + 1,
            log_dirs: broker.log_dir_ids.iter().map(dir).collect(),
            endpoints: broker.endpoints.clone(),
            levels: Some(Levels::ours()),
            file_defaults: [("retention.bytes".into(), "7".into())].into(),
            ..RegisterBrokerRequest::default()
        };
        Kind::RegisterBroker(RegisterBroker { request: Some(request) })
    };
    match step {
        0 => set_min_isr(Some("3")),
        1 => set_min_isr(None),
        2 => {
            let configs = vec![ConfigEntry { key: PROTECTION.into(), value: Some("true".into()) }];
            let topic =
                NewTopic { name: "kept".into(), partitions: 1, replication_factor: 1, configs, ..Default::default() };
            Kind::CreateTopics(CreateTopics { topics: vec![topic], partitions_max: 1 })
        }
        90 => alter(2, "kept", PROTECTION, Some("false".into())),
        _ => {
            let brokers = Vec::from_iter(state.brokers().map(|(_, broker)| broker));
            restart(brokers[step as usize % brokers.len()])
        }
    }
}

/// For all brokers; `None` unsets it.
pub(super) fn set_min_isr(value: Option<&str>) -> Kind {
    alter(4, "", "min.insync.replicas", value.map(str::to_owned))
}

/// For the raise to level 17.
pub(super) fn files(state: &State) -> NodeFiles {
    let file = |id: i32| BrokerFile { defaults: of_file(id as usize), min_isr: None };
    NodeFiles { brokers: state.brokers().map(|(id, _)| (id.0, file(id.0))).collect(), ..NodeFiles::default() }
}

/// One of a few files, of which the first is empty.
pub(super) fn of_file(number: usize) -> BTreeMap<String, String> {
    let settings = [("retention.ms", "-1"), ("retention.ms", "9"), ("cleanup.policy", "compact"), ("nonsense", "1")];
    settings.iter().take(number % 5).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn alter(kind: i32, name: &str, key: &str, value: Option<String>) -> Kind {
    let changes = vec![ConfigChange { key: key.into(), op: value.is_none().into(), value }];
    let resources = vec![ConfigResource { kind, name: name.into(), changes, replace_all: false }];
    Kind::AlterConfigs(AlterConfigs { resources, ..Default::default() })
}

const PROTECTION: &str = "deletion.protection";
