//! Inspect (key 1000, version 0): Thalweg's own API, which answers in JSON the operator questions that no Kafka API
//! does (docs/internals/decisions/0004). It covers a group's history, why a topic's segments are kept, the broker's
//! state, replica placement, and orders that change it.
//!
//! Listed to our own client only, so that no Kafka client meets a key that it does not know.

mod access;
mod clients;
mod compaction;
mod compression;
mod deletion_outlook;
mod diagnoses;
mod erasure;
mod first_records;
mod group_rebalance;
mod health;
mod history;
mod holds;
mod limits;
mod local_retention;
mod log_dirs;
mod node;
mod paths;
mod pauses;
mod placement;
mod recent_arrivals;
mod replicas;
mod resets;
mod schemas;
mod seek;
mod several;
mod tier;
mod undeletion;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use thalweg_inspect::history::TopicUsage;
use thalweg_inspect::report::{
    CauseReport, GroupReport, MemberReport, MoveReport, PartitionReport, PartitionTraffic, ProgressReport,
    RebalanceReport, SegmentReport, TopicReport, TrafficReport,
};
use thalweg_inspect::{Question, TypedQuestion, typed};
use thalweg_model::acl::ResourceType;
use thalweg_model::{ErrorCode, Refusal, Timestamp};
use thalweg_proto::v1;
use thalweg_storage::retention::{DeleteReason, KeepReason, SegmentAge, Verdict};
use thalweg_storage::{LogConfig, LogError};
use thalweg_wire::messages::{InspectRequest, InspectResponse};

use self::local_retention::LocalRetention;
use crate::api::access::Access;
use crate::api::access::table::Action;
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::api::shares::{reports, retry};
use crate::link;
use crate::machine::partition::hold::Hold;
use crate::machine::partition::traffic::Counted;
use crate::partition::partitions::Partition;
use crate::partition::tier::report::{self, TierSurvey};
use crate::partition::writer::PartitionWriter;
use crate::replication::follower_lease;
use crate::tier::reach;

pub(crate) async fn handle(services: &Services, cx: &RequestContext, request: InspectRequest) -> InspectResponse {
    response(match Question::from_code(request.kind) {
        Some(Question::Several) => Box::pin(several::handle(services, cx, &request.subject)).await,
        Some(question) => answer(services, cx, question, request.subject).await,
        None => Err(Refusal::new(ErrorCode::InvalidRequest, format!("nothing is known of kind {}", request.kind))),
    })
}

fn response(answer: Result<Value, Refusal>) -> InspectResponse {
    match answer {
        Ok(document) => InspectResponse { document: document.to_string(), ..InspectResponse::default() },
        Err(Refusal { code, message }) => {
            let error_message = Some(message).filter(|message| !message.is_empty());
            InspectResponse { error_code: code.code(), error_message, ..InspectResponse::default() }
        }
    }
}

/// A `match` on a question. A `typed` arm must yield its question's [`TypedQuestion::Answer`]; an `untyped` arm yields JSON.
macro_rules! match_question {
    ($question:expr, typed { $($name:ident => $report:expr,)+ } untyped { $($other:ident => $result:expr,)+ }) => {
        match $question {
            $(Question::$name => {
                let report: <typed::$name as TypedQuestion>::Answer = $report;
                Ok(json!(report))
            })+
            $(Question::$other => $result,)+
        }
    };
}

async fn answer(
    services: &Services,
    cx: &RequestContext,
    question: Question,
    subject: String,
) -> Result<Value, Refusal> {
    let moves = |group_id, dry_run| v1::RebalanceConsumersRequest { group_id, dry_run };
    match_question! {
        question,
        typed {
            Group => group(services, cx, subject).await?,
            Topic => topic(services, &subject).await?,
            Holds => Box::pin(holds::report(services, cx, &subject)).await,
            Placement => placement::answer(services, &subject).await?,
            Access => access::explain(services, cx, &subject).ok_or(INVALID)?,
            Caller => access::caller(services, cx),
            Rights => access::rights(services, cx, &subject).ok_or(INVALID)?,
            Exposure => services.exposure.get().ok_or(INVALID)?.report(services.clock.wall()),
            Queues => reports::visible(services, cx, &subject).await?,
            LedQueues => reports::led(services, &subject).await?,
            RetryFailed => Box::pin(retry::handle(services, cx, &subject)).await?,
            GroupPlan => group_rebalance::handle(services, cx, moves(subject, true)).await?,
            GroupRebalance => group_rebalance::handle(services, cx, moves(subject, false)).await?,
            Diagnoses => Box::pin(diagnoses::report(services, cx, subject)).await?,
            ChangePause => Box::pin(pauses::change(services, cx, &subject)).await?,
            Pause => Some(Box::pin(pauses::status(services, cx, subject)).await?),
            LastReset => Box::pin(resets::last(services, cx, subject)).await?,
            Seek => Box::pin(seek::handle(services, cx, &subject)).await?,
            DeletedTopics => Box::pin(undeletion::list(services, cx)).await,
            KeptLogs => Box::pin(undeletion::kept(services, cx, &subject)).await,
            DeletionOutlook => Box::pin(deletion_outlook::report(services, cx, &subject)).await?,
            SurvivingLogs => Box::pin(undeletion::surviving(services, &subject)).await?,
            Undelete => Box::pin(undeletion::undelete(services, cx, &subject)).await?,
            Limits => services.limit_usage.report(services),
            OwnLimits => limits::own(services, cx),
            ChangeLimit => Box::pin(limits::change(services, &subject)).await.map(|()| true)?,
            Erase => Box::pin(erasure::handle(services, &subject)).await?,
            Traffic => traffic(services),
            Clients => clients::report(services, cx, &serde_json::from_str(&subject).map_err(|_| INVALID)?),
            Usage => usage(services, cx),
            RecentArrivals => recent_arrivals::report(services, cx, subject.parse().map_err(|_| INVALID)?),
            FirstRecords => Box::pin(first_records::report(services, cx, &subject)).await.ok_or(INVALID)?,
            Throughput => services.history.lock().throughput().iter().copied().collect(),
            LagHistory => history::lag_history(services, cx, &subject).await?,
            Lags => history::lags(services, cx).await?,
            Node => node::report(services, cx).await,
            Clocks => services.clock_report().ok_or(INVALID)?,
            Quorum => health::quorum(services).await,
            VoterRacks => Box::pin(health::voter_racks(services)).await?,
            BrokerHealth => health::broker(services).await,
            LogDirs => Box::pin(log_dirs::report(services)).await,
            LogDirOrder => Box::pin(log_dirs::carry_out(services, &subject)).await?,
            Obstacles => health::obstacles(services, cx),
            Compression => Box::pin(compression::sample(services, cx, &subject)).await,
            Identity => paths::identity(services),
            Paths => Box::pin(paths::try_all(services)).await,
            MetadataLag => services.metadata_lag(),
            Diagnostics => {
                let source = services.diagnostics.get().ok_or(INVALID)?;
                source().await
            },
            BucketHealth => TierSurvey::of(services).health,
            Tiers => report::of_topic(services, &subject),
            Copies => tier::copies(services, cx),
            TieredSpace => tier::measure(services).await?,
            ReadsBucket => Box::pin(reach::reads_steadily(services)).await,
            Links => link::report::of_links(&services.links, &subject).await,
            TopicLink => link::report::of_topic(&services.image(), &subject),
            FollowerLease => follower_lease::reply(services, &subject)?,
            LoginOffer => Box::pin(link::login_sharing::take_offer(&services.links, &subject)).await?,
        }
        untyped {
            // Its subjects come back to this function, so `handle` takes it.
            Several => Err(INVALID.into()),
            WantedSpace => Box::pin(holds::make_space(services, &subject)).await,
            Order => placement::carry_out(services, &subject).await.map(|()| json!({})),
            Replicas => replicas::handle(services, &subject).await,
            Compaction => compaction::handle(services, &subject).await,
            WantedUploads => tier::want_uploads(services, &subject),
            LostOffsets => tier::note_loss(services, &subject),
            LinkOrder => Box::pin(link::orders::carry_out(&services.links, &subject)).await,
            LinkedSchemas => Box::pin(schemas::answer(services, cx, subject)).await,
            DeleteStray => health::delete_stray(services, subject).await.map(|()| json!({})),
        }
    }
}

/// Idle partitions are left out, so an entry of two zeros says that the traffic is not known yet.
fn traffic(services: &Services) -> TrafficReport {
    let leading = services.partitions.all().into_iter().filter(|partition| partition.leader_epoch().is_some());
    let rates = leading.filter_map(|partition| {
        let measured = partition.leader_traffic(Counted::LastingOrPresent, std::time::Duration::ZERO);
        let [bytes_in, bytes_out] = measured.unwrap_or_default();
        let (topic, partition) = (partition.topic.to_string(), partition.index.0);
        (measured != Some([0, 0])).then_some(PartitionTraffic { topic, partition, bytes_in, bytes_out })
    });
    TrafficReport { partitions: rates.collect() }
}

fn usage(services: &Services, cx: &RequestContext) -> BTreeMap<String, TopicUsage> {
    let mut topics = BTreeMap::<String, TopicUsage>::new();
    for partition in services.partitions.all() {
        topics.entry(partition.topic.to_string()).or_default().size_bytes += partition.view().size_bytes();
    }
    for partition in traffic(services).partitions {
        let usage = topics.entry(partition.topic).or_default();
        usage.bytes_in += partition.bytes_in;
        usage.bytes_out += partition.bytes_out;
    }

    if let Some(access) = Access::of(services, cx).map(|access| access.to(Action::Inspect("usage"))) {
        topics.retain(|topic, _| access.allows(ResourceType::Topic, topic));
    }
    topics
}

const INVALID: ErrorCode = ErrorCode::InvalidRequest;

async fn group(services: &Services, cx: &RequestContext, group_id: String) -> Result<GroupReport, Refusal> {
    let answer = services.groups.explain(v1::ExplainRequest { group_id }).await?;
    let (code, message) = code_and_message(answer.error.as_ref());
    if code.is_error() {
        return Err(Refusal::new(code, message.unwrap_or_default()));
    }
    let progress = |one: v1::CommitProgress| ProgressReport {
        topic: one.topic,
        partition: one.partition,
        records: one.records,
        over_ms: one.over_ms,
        age_ms: one.age_ms,
    };
    let mut report = GroupReport {
        rebalances: answer.rebalances.into_iter().map(rebalance).collect(),
        progress: answer.progress.into_iter().map(progress).collect(),
        journal_age_ms: answer.journal_age_ms,
    };

    if let Some(access) = Access::of(services, cx) {
        access.filter_group_report(&mut report);
    }
    Ok(report)
}

fn rebalance(one: v1::Rebalance) -> RebalanceReport {
    let known = |ms: i64| (ms >= 0).then_some(ms);
    let cause = |cause: v1::RebalanceCause| CauseReport {
        kind: cause.kind,
        member: MemberReport {
            member_id: cause.member_id,
            instance_id: cause.instance_id,
            client_id: cause.client_id,
            client_host: cause.client_host,
            partition_count: 0,
        },
        reason: cause.reason,
        age_ms: cause.age_ms,
    };
    let member = |member: v1::RebalanceMember| MemberReport {
        member_id: member.member_id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        client_host: member.client_host,
        partition_count: member.partition_count,
    };
    let moved = |moved: v1::MovedPartition| MoveReport {
        topic: moved.topic,
        partition: moved.partition,
        from: moved.from,
        to: moved.to,
    };
    RebalanceReport {
        generation_id: one.generation_id,
        age_ms: one.age_ms,
        barrier_ms: known(one.barrier_ms),
        assignment_ms: known(one.assignment_ms),
        restart_count: one.restart_count,
        protocol: one.protocol,
        causes: one.causes.into_iter().map(cause).collect(),
        causes_left_out: one.causes_left_out,
        members: one.members.into_iter().map(member).collect(),
        moved: one.moved.into_iter().map(moved).collect(),
        moved_count: one.moved_count,
    }
}

async fn topic(services: &Services, name: &str) -> Result<TopicReport, Refusal> {
    if services.image().topic(name).is_none() {
        return Err(ErrorCode::UnknownTopicOrPartition.into());
    }
    let (now, began) = (services.clock.bounds().earliest, services.clock.mono());
    let mut report = TopicReport::default();
    let mut room = SEGMENTS_MAX;
    let mut led: Vec<_> = services.partitions.all();
    led.retain(|partition| partition.topic.as_str() == name && partition.leader_epoch().is_some());
    led.sort_by_key(|partition| partition.index);
    for partition in led {
        let asked = services.workers().ask(&partition, move |writer: &mut PartitionWriter| {
            let high_watermark = writer.replica().high_watermark();
            let segments = writer.log().explain_retention(now, high_watermark)?;
            Ok::<_, LogError>((segments, writer.log().config().clone()))
        });
        let Ok(Ok((segments, config))) = asked.await else {
            return Err(Refusal::new(ErrorCode::KafkaStorageError, format!("{} cannot be read", partition.tp())));
        };
        report.left_out_count += segments.len().saturating_sub(room) as u64;
        let answer = services.answer_for(&partition, began).await;
        let hold = partition.hold(&answer, services.clock.mono());
        report.partitions.push(partition_report(&partition, &segments, &config, &hold, now, &mut room));
    }
    Ok(report)
}

fn partition_report(
    partition: &Partition,
    segments: &[(SegmentAge, Verdict)],
    config: &LogConfig,
    hold: &Hold,
    now: Timestamp,
    room: &mut usize,
) -> PartitionReport {
    let view = partition.view();
    let active = segments.len().saturating_sub(1);
    let shown = segments.iter().enumerate().take(*room);
    let ages = Vec::from_iter(segments.iter().map(|(age, _)| *age));
    let mut segments: Vec<SegmentReport> = match LocalRetention::of(partition) {
        Some(local) => local.explain(&ages, now, config),
        None if !hold.readers.is_empty() => {
            holds::explain(&ages, view.log_start_offset()..partition.high_watermark(), now, config, hold)
        }
        None => shown.map(|(i, (age, verdict))| segment_report(age, *verdict, i == active, config)).collect(),
    };
    segments.truncate(*room);
    *room -= segments.len();
    PartitionReport {
        partition: partition.index.0,
        log_start_offset: partition.log_start_offset().0,
        high_watermark: partition.high_watermark().0,
        log_end_offset: view.log_end_offset().0,
        segments,
    }
}

fn segment_report(age: &SegmentAge, verdict: Verdict, is_active: bool, config: &LogConfig) -> SegmentReport {
    let (is_held, rule, why) = match verdict {
        Verdict::Goes(reason) => (false, delete_rule(reason), format!("goes at the next look: {reason}")),
        Verdict::Behind(reason) => (
            true,
            "older segment",
            format!("an older segment is held, and logs shrink from the front; by itself it could go: {reason}"),
        ),
        Verdict::Held(reason @ KeepReason::AboveHighWatermark { .. }) => (true, "high watermark", reason.to_string()),
        Verdict::Held(KeepReason::Empty) => (true, "empty", "there is nothing in it".to_owned()),
        Verdict::Held(KeepReason::NotDeleting) => {
            (true, "cleanup.policy", "cleanup.policy does not contain delete: nothing goes by age or size".to_owned())
        }
        Verdict::Held(KeepReason::WithinLimits { age_ms, log_bytes }) => within(age_ms, log_bytes, age, config),
    };
    let until = |newest: Timestamp| newest.0.saturating_add(config.retention_ms);
    let ends_by_age = rule == "retention.ms" && is_held && config.retention_ms >= 0;
    SegmentReport {
        base_offset: age.base_offset.0,
        next_offset: age.next_offset.0,
        size_bytes: age.size_bytes,
        newest_ms: age.newest.map(|newest| newest.0),
        is_active,
        is_held,
        rule: rule.to_owned(),
        why,
        until_ms: age.newest.filter(|_| ends_by_age).map(until),
    }
}

fn delete_rule(reason: DeleteReason) -> &'static str {
    match reason {
        DeleteReason::RetentionMs { .. } => "retention.ms",
        DeleteReason::RetentionBytes { .. } => "retention.bytes",
        DeleteReason::LogStart { .. } => "delete-records",
    }
}

/// Explains the hold by age if that is limited, and otherwise by size.
fn within(age_ms: Option<i64>, log_bytes: u64, age: &SegmentAge, config: &LogConfig) -> (bool, &'static str, String) {
    let by_size = match u64::try_from(config.retention_bytes) {
        Ok(limit) => {
            let missing = limit.saturating_sub(log_bytes - age.size_bytes);
            format!("retention.bytes={limit} lets it go after {missing} more bytes")
        }
        Err(_) => "retention.bytes is not set".to_owned(),
    };
    match age_ms {
        Some(age_ms) if config.retention_ms >= 0 => {
            let why = format!("its newest record is {age_ms} ms old, retention.ms={}; {by_size}", config.retention_ms);
            (true, "retention.ms", why)
        }
        Some(_) if config.retention_bytes < 0 => {
            (true, "retention.ms", format!("retention.ms=-1 keeps it for ever; {by_size}"))
        }
        Some(_) => (true, "retention.bytes", format!("retention.ms=-1; {by_size}")),
        None => (true, "retention.ms", format!("its age is not known; {by_size}")),
    }
}

const SEGMENTS_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    use thalweg_model::Offset;

    use super::*;

    fn report(verdict: Verdict, config: &LogConfig) -> SegmentReport {
        let age = SegmentAge {
            base_offset: Offset(0),
            next_offset: Offset(10),
            size_bytes: 100,
            newest: Some(Timestamp(5_000)),
        };
        segment_report(&age, verdict, false, config)
    }

    #[test]
    fn a_held_segment_names_its_rule_and_when_that_ends() {
        let held = Verdict::Held(KeepReason::WithinLimits { age_ms: Some(1_000), log_bytes: 300 });
        let of = |retention_ms, retention_bytes| {
            let config = LogConfig { retention_ms, retention_bytes, ..LogConfig::default() };
            let report = report(held, &config);
            (report.rule, report.until_ms, report.why)
        };
        let (rule, until_ms, why) = of(60_000, 500);
        assert_eq!((rule.as_str(), until_ms), ("retention.ms", Some(65_000)));
        assert!(why.contains("after 300 more bytes"), "{why}");
        let (rule, until_ms, _) = of(-1, 500);
        assert_eq!((rule.as_str(), until_ms), ("retention.bytes", None));
        let (rule, until_ms, why) = of(-1, -1);
        assert_eq!((rule.as_str(), until_ms), ("retention.ms", None));
        assert!(why.contains("for ever"), "{why}");
        let gone = Verdict::Goes(DeleteReason::LogStart { log_start_offset: Offset(10) });
        let report = report(gone, &LogConfig::default());
        assert_eq!((report.is_held, report.rule.as_str(), report.until_ms), (false, "delete-records", None));
    }
}
