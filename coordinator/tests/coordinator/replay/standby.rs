//! Commands that reverse a link with a tiered topic, promote it, and reverse it again.

use thalweg_proto::v1::alter_security_request::Change as SecurityChange;
use thalweg_proto::v1::link_change::Kind as Change;
use thalweg_proto::v1::linked_item_record::Item;
use thalweg_proto::v1::linked_partition_report::Kind as Report;

use super::*;

pub(super) const STEP_COUNT: u64 = 13;

/// The command at `step`, from 0 on.
pub(super) fn command_at(state: &State, step: u64) -> Kind {
    let topic_id = state.topic(TOPIC).map(|topic| topic.id);
    let partition = state.partitions().find(|(id, ..)| Some(*id) == topic_id);
    let PartitionRecord { topic_id, leader: broker_id, leader_epoch, .. } =
        partition.map(|(id, index, one)| one.to_record(&id.0, index)).unwrap_or_default();
    let broker_epoch = state.broker(thalweg_model::NodeId(broker_id)).map_or(0, |broker| broker.epoch);
    let hold = |reversal_count, items| {
        let (name, source_term) = (TOPIC.into(), "theirs".into());
        let topic =
            LinkedTopicRecord { name, topic_id: topic_id.clone(), reversal_count, source_term, ..Default::default() };
        Change::Hold(TopicsHold { topics: vec![topic], groups: Vec::new(), items })
    };
    let change = match step {
        0..=3 => return preparation(step),
        4 => {
            let kind = Some(head_change::Kind::Trim(HeadTrim { log_start_offset: 9, trimmed_bytes: 0 }));
            let changes = vec![HeadChange { topic_id, partition: 0, leader_epoch, kind }];
            return Kind::CommitHeads(HeadChanges { broker_id, broker_epoch, changes });
        }
        5 => Change::Create(LinkRecord {
            name: "pair".into(),
            bootstrap: vec!["source:9092".into()],
            topics: vec![TOPIC.into()],
            source_cluster_id: "source".into(),
            is_standby: true,
            is_reversing: true,
            ..Default::default()
        }),
        6 => hold(0, vec![LinkedItemRecord::from(Item::Acl(acl("User:revoked")))]),
        7 => {
            let partitions = vec![PartitionRewind { leader_epoch, common_end_offset: 5, kept_end_offset: Some(5) }];
            Change::Rewind(TopicRewind { topic_id, partitions, deletes_topic: false })
        }
        8 => {
            let acls = vec![AclRecord { removed: true, ..acl("User:revoked") }, acl("User:equal")];
            Change::FollowItems(SourceItems { acls, quotas: vec![quota()] })
        }
        9 => Change::Promote(LinkPromotion { names: vec![TOPIC.into()], force: true }),
        10 => {
            let kind = Some(Report::ClearedEndOffset(5));
            let report = LinkedPartitionReport { topic_id, partition: 0, leader_epoch, kind };
            Change::Report(LinkedPartitionReports { reports: vec![report] })
        }
        11 => hold(0, Vec::new()),
        _ => hold(1, Vec::new()),
    };
    let link_id = vec![8; 16].into();
    Kind::ChangeLink(Box::new(LinkChange {
        link_id,
        broker_id,
        broker_epoch,
        kind: Some(change),
        ..Default::default()
    }))
}

fn preparation(step: u64) -> Kind {
    let security = |change| Kind::AlterSecurity(AlterSecurityRequest { change: Some(change) });
    match step {
        0 => {
            let (key, value) = (thalweg_proto::BUCKET_URL_KEY.into(), Some("file:///bucket".into()));
            let resource =
                ConfigResource { kind: 4, changes: vec![ConfigChange { key, op: 0, value }], ..Default::default() };
            Kind::AlterConfigs(AlterConfigs { resources: vec![resource], ..Default::default() })
        }
        1 => {
            let configs = vec![ConfigEntry { key: "remote.storage.enable".into(), value: Some("true".into()) }];
            let topic =
                NewTopic { name: TOPIC.into(), partitions: 1, replication_factor: 1, configs, ..Default::default() };
            Kind::CreateTopics(CreateTopics { topics: vec![topic], partitions_max: 1 })
        }
        2 => security(SecurityChange::CreateAcls(CreateAcls { acls: vec![acl("User:revoked"), acl("User:equal")] })),
        _ => security(SecurityChange::AlterQuotas(AlterQuotas { quotas: vec![quota()] })),
    }
}

fn acl(principal: &str) -> AclRecord {
    let (name, principal, host) = (TOPIC.into(), principal.into(), "*".into());
    AclRecord { resource_type: 2, name, pattern: 3, principal, host, operation: 3, permission: 3, removed: false }
}

fn quota() -> QuotaRecord {
    QuotaRecord { user: Some("equal".into()), client_id: None, key: "producer_byte_rate".into(), value: Some(1.0) }
}

/// Goal: the recording fixes what a standby does, and not only how its changes are refused.
#[test]
fn the_level_14_recording_rewinds_a_head_and_takes_a_topic_back() {
    let (mut machine, mut text) = (Machine::default(), String::new());
    for (index, batch) in (1..).zip(entries(include_bytes!("../../golden/level-14.bin"))) {
        text += &format!("{:?}", apply(&mut machine, index, &batch).0);
    }
    for wanted in ["rewind_end_offset: Some(5)", "has_own_configs: true", "reversal_count: 1"] {
        assert!(text.contains(wanted), "{wanted}");
    }
}

const TOPIC: &str = "pair";
