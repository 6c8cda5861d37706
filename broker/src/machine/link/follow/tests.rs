use thalweg_model::acl::{Acl, Operation, Permission, ResourceType};
use thalweg_model::quota::{EntityName, QuotaEntity, QuotaKey};
use thalweg_proto::v1::LinkedTopicState::{Copying, Promoted, Promoting};
use thalweg_proto::v1::linked_item_record::Item;
use thalweg_wire::messages::describe_acls::{AclDescription, DescribeAclsResource};

use super::deletions::Deletions;
use super::findings::Findings;
use super::group_settings::{GroupSettings, Here};
use super::items::{Items, Reach, Wanted};
use super::offsets::{Offsets, Outcome, Scope, SourceGroup, SourceOffset, Unread};
use super::promotion::{Promotion, Round, Step, late_writes};
use super::topics::Topics;
use super::*;

const SOURCE_ID: TopicId = TopicId([7; 16]);

fn at(seconds: u64) -> MonoTime {
    MonoTime(0).plus(Duration::from_secs(seconds))
}

/// A link of all topics and groups. Each topic has one partition.
fn local(topics: &[(&str, LinkedTopicState)]) -> Local {
    let link = v1::LinkRecord { topics: vec![".*".into()], groups: vec![".*".into()], ..Default::default() };
    let mut local = Local::of(Arc::default(), Arc::new(link));
    for (name, state) in topics {
        let record = v1::LinkedTopicRecord {
            name: (*name).into(),
            topic_id: name.as_bytes().to_vec().into(),
            source_topic_id: SOURCE_ID.0.to_vec().into(),
            state: (*state).into(),
            ..Default::default()
        };
        let topic =
            LocalTopic { record: Arc::new(record), partition_count: 1, failure: None, cleared_ends: BTreeMap::new() };
        local.topics.insert((*name).into(), topic);
    }
    local
}

fn catalog(names: &[&str]) -> Catalog {
    let topic = SourceTopic { id: SOURCE_ID, is_internal: false, partition_count: Some(1) };
    names.iter().map(|name| ((*name).to_owned(), topic)).collect()
}

fn ends(ends: &[(&str, i64)]) -> Ends {
    ends.iter().map(|(name, end)| ((*name).to_owned(), BTreeMap::from([(0, *end)]))).collect()
}

/// `key=value`, with a leading `!` if it is set on the topic.
fn values(lines: &[&str]) -> Vec<SourceValue> {
    let value = |line: &&str| {
        let (key, value) = line.trim_start_matches('!').split_once('=').unwrap();
        SourceValue { key: key.into(), value: value.into(), is_own: line.starts_with('!') }
    };
    lines.iter().map(value).collect()
}

fn translated(lines: &[&str]) -> (String, String) {
    let translation = configs::translate(&values(lines), &BTreeMap::from([("retention.bytes".into(), "9".into())]), 16);
    let overrides: Vec<_> = translation.overrides.iter().map(|(key, value)| format!("{key}={value}")).collect();
    (overrides.join(" "), [translation.losses, translation.notes.into_values().collect()].concat().join("\n"))
}

#[test]
fn a_default_of_the_source_becomes_an_override_only_where_it_differs_here() {
    let lines =
        ["retention.ms=-1", "retention.bytes=-1", "cleanup.policy=delete", "!segment.ms=604800000", "flush.ms=99"];
    assert_eq!(translated(&lines), ("retention.bytes=-1 retention.ms=-1 segment.ms=604800000".into(), String::new()));
}

#[test]
fn schema_validation_is_copied_only_where_it_means_the_same() {
    for (strategy, counts) in [("Topic", (2, 0)), ("Record", (0, 1))] {
        let strategy = format!("!redpanda.value.subject.name.strategy={strategy}NameStrategy");
        let source = values(&["!confluent.value.schema.validation=true", &strategy]);
        let translation = configs::translate(&source, &BTreeMap::new(), 16);
        assert_eq!((translation.overrides.len(), translation.losses.len()), counts);
    }
}

#[test]
fn each_value_that_does_not_carry_over_is_reported() {
    for line in [
        "min.insync.replicas=3",
        "remote.storage.enable=true",
        "message.format.version=0.10.2-IV0",
        "!redpanda.remote.write=true",
        "!local.retention.ms=5",
        "!segment.bytes=x",
    ] {
        let (overrides, losses) = translated(&[line]);
        let key = line.trim_start_matches('!').split('=').next().unwrap();
        assert!(overrides.is_empty() && losses.contains(key), "{line}: {overrides} {losses}");
    }
    let unremarkable = ["redpanda.remote.write=false", "message.format.version=3.0-IV1", "min.insync.replicas=2"];
    assert_eq!(translated(&unremarkable), (String::new(), String::new()));
    assert_eq!(translated(&["retention.ms=18446744073709551615"]).0, "retention.ms=-1");
}

#[test]
fn the_timestamp_limit_of_kafka_2_sets_both_of_its_successors() {
    let old = "message.timestamp.difference.max.ms=5";
    assert_eq!(translated(&[old]).0, "message.timestamp.after.max.ms=5 message.timestamp.before.max.ms=5");
    assert_eq!(translated(&[old, "message.timestamp.after.max.ms=6"]).0, "message.timestamp.after.max.ms=6");
}

fn topic_changes(topics: &mut Topics, now: u64, local: &Local, catalog: &Catalog) -> Vec<v1::SourceTopic> {
    let selection = Selection::of(&local.link).unwrap();
    for name in topics.configs_to_read(local, &selection, catalog, false) {
        let read = if name == "hidden" { Err("denied".to_owned()) } else { Ok(Vec::new()) };
        topics.config_read(name.to_owned(), &catalog[name], read, &BTreeMap::new(), 13);
    }
    topics.changes(at(now), local, &selection, catalog)
}

#[test]
fn only_new_and_changed_topics_become_commands() {
    let local =
        local(&[("same", Copying), ("grown", Copying), ("moved", Promoted), ("again", Copying), ("gone", Copying)]);
    let mut catalog = catalog(&["same", "grown", "moved", "again", "new", "hidden", "__consumer_offsets"]);
    catalog.get_mut("grown").unwrap().partition_count = Some(2);
    catalog.get_mut("moved").unwrap().partition_count = Some(2);
    catalog.get_mut("again").unwrap().id = TopicId([8; 16]);
    let mut topics = Topics::default();
    let changes = topic_changes(&mut topics, 0, &local, &catalog);
    let seen: Vec<_> = changes
        .iter()
        .map(|one| (&*one.name, one.partition_count, one.configs.len(), one.failure.is_empty()))
        .collect();
    assert_eq!(seen, [("again", 0, 0, false), ("grown", 2, 0, true), ("hidden", 1, 2, true), ("new", 1, 0, true)]);
    assert_eq!(changes[2].configs["retention.ms"], "-1");
    assert_eq!(
        topics.findings().warnings.into_iter().map(|warning| warning.subject).collect::<Vec<_>>(),
        ["gone", "hidden"]
    );
}

#[test]
fn a_refused_topic_is_not_proposed_in_every_round() {
    let (local, catalog, mut topics) = (local(&[]), catalog(&["new"]), Topics::default());
    let sent_at: Vec<u64> =
        (0..40).filter(|now| !topic_changes(&mut topics, *now, &local, &catalog).is_empty()).collect();
    assert_eq!(sent_at, [0, 1, 2, 32]);
    topics.answered("new", Some("too many partitions".into()));
    assert!(topics.findings().missing.iter().any(|one| one.warning.text.contains("too many partitions")));
}

fn group(offset: Option<i64>, has_members: bool) -> SourceGroup {
    let offset = SourceOffset {
        topic: "a".into(),
        partition: 0,
        offset,
        metadata: "m".into(),
        lag: None,
        failures: Default::default(),
    };
    SourceGroup {
        id: "g".into(),
        is_share: false,
        group_type: String::new(),
        has_members,
        has_subscribed: true,
        offsets: Ok(vec![offset]),
        subscription: None,
    }
}

/// One round with the local high watermark `end` in topic `a`. Returns the offsets and metadata written.
fn follow(offsets: &mut Offsets, now: u64, local: &Local, groups: Vec<SourceGroup>, end: i64) -> Vec<(i64, String)> {
    offsets.observe(at(now), groups, None, |_| Scope::Copied);
    let mut written = Vec::new();
    for change in offsets.changes(at(now), local, &ends(&[("a", end)])) {
        written.extend(change.offsets.iter().map(|one| (one.offset, one.metadata.clone())));
        offsets.answered(at(now), local, change, Outcome::Written);
    }
    written
}

#[test]
fn an_offset_is_written_once_and_never_above_the_high_watermark() {
    let (local, mut offsets) = (local(&[("a", Copying)]), Offsets::default());
    assert_eq!(follow(&mut offsets, 0, &local, vec![group(Some(9), false)], 4), [(4, String::new())]);
    assert_eq!(offsets.statuses(&local).map(|status| status.behind_count).collect::<Vec<_>>(), [5]);
    assert_eq!(follow(&mut offsets, 1, &local, vec![group(Some(9), false)], 4), []);
    assert_eq!(follow(&mut offsets, 2, &local, vec![group(Some(9), false)], 20), [(9, "m".into())]);
    assert_eq!(follow(&mut offsets, 3, &local, vec![group(None, false)], 20), []);
    assert!(offsets.differing_topics(&local).is_empty() && offsets.statuses(&local).next().is_none());
    assert_eq!(follow(&mut offsets, 4, &local, vec![group(Some(2), false)], 20), [(2, "m".into())]);
}

#[test]
fn a_topic_that_is_copied_afresh_gets_its_offsets_again() {
    let (mut local, mut offsets) = (local(&[("a", Copying)]), Offsets::default());
    follow(&mut offsets, 0, &local, vec![group(Some(3), false)], 4);
    Arc::make_mut(&mut local.topics.get_mut("a").unwrap().record).topic_id = vec![1].into();
    assert_eq!(follow(&mut offsets, 1, &local, vec![group(Some(3), false)], 4), [(3, "m".into())]);
}

#[test]
fn a_promotion_waits_for_a_group_until_its_offsets_are_final() {
    let (local, mut offsets) = (local(&[("a", Promoting)]), Offsets::default());
    let mut wait = |now, groups| {
        follow(&mut offsets, now, &local, groups, 5);
        offsets.waits(at(now), &local, &ends(&[("a", 5)])).remove("a").unwrap_or_default()
    };
    let unread = |cause| vec![SourceGroup { offsets: Err(cause), ..group(None, false) }];
    assert!(wait(0, vec![group(None, false)]).contains("transaction"));
    assert!(wait(1, vec![group(Some(3), true)]).contains("still consuming"));
    assert_eq!(wait(11, vec![group(Some(3), true)]), "", "an idle member");
    assert_eq!(wait(12, vec![group(Some(5), true)]), "", "nothing is left to consume");
    assert_eq!(wait(13, vec![group(Some(99), false)]), "", "an offset beyond the source's end");
    assert!(wait(14, unread(Unread::Failed("loading".into()))).contains("loading"));
    assert_eq!(wait(15, unread(Unread::Denied("denied".into()))), "");
    assert_eq!(wait(16, vec![group(Some(5), false)]), "");
    assert!(wait(17, Vec::new()).contains("disappeared"));
    assert_eq!(wait(26, Vec::new()), "");
}

#[test]
fn a_local_group_is_compared_once_and_delays_no_promotion() {
    let (local, mut offsets) = (local(&[("a", Promoting)]), Offsets::default());
    offsets.observe(at(0), vec![group(Some(3), true)], None, |_| Scope::Copied);
    let change = offsets.changes(at(0), &local, &ends(&[("a", 5)])).remove(0);
    offsets.answered(at(0), &local, change, Outcome::Local);
    assert_eq!(follow(&mut offsets, 1, &local, vec![group(Some(3), true)], 5), []);
    assert!(offsets.waits(at(1), &local, &ends(&[("a", 5)])).is_empty());
    assert!(offsets.statuses(&local).next().unwrap().is_local);
}

/// Topic `a` has this local high watermark, and this last stable offset and end at the source. Topic `b` is complete.
fn decide(promotion: &mut Promotion, now: u64, [copied, stable, end]: [i64; 3]) -> Step {
    let [high_watermarks, source_stable, source_ends] = &[copied, stable, end].map(|a| ends(&[("a", a), ("b", 1)]));
    let catalog = &catalog(&["a", "b", "c"]);
    let findings = &Findings::default();
    let round =
        Round { began_at: at(now), findings, catalog, high_watermarks, source_stable, source_ends, ended_at: at(now) };
    promotion.decide(&local(&[("a", Promoting), ("b", Promoting), ("c", Copying)]), &Offsets::default(), &round)
}

#[test]
fn topics_stop_together_after_two_rounds_in_which_nothing_is_missing() {
    let mut promotion = Promotion::default();
    for (now, state, reason) in [
        (0, [4, 5, 5], "lacks the offsets 4 to 4"),
        (3, [5, 2, 5], "open transaction"),
        (4, [6, 6, 6], "no records for 2 s"),
        (5, [6, 6, 6], "no records for 2 s"),
        (6, [7, 6, 6], "ends at 7"),
    ] {
        assert_eq!(decide(&mut promotion, now, state), Step::Wait);
        assert!(promotion.waits()[0].reason.contains(reason), "{:?}", promotion.waits());
    }
    assert!(promotion.waits()[1].reason.contains("together with a"));
    assert_eq!(decide(&mut promotion, 7, [6; 3]), Step::Confirm);
    assert_eq!(decide(&mut promotion, 7, [7; 3]), Step::Wait, "a record arrived");
    assert_eq!(decide(&mut promotion, 9, [7; 3]), Step::Confirm);
    assert_eq!(decide(&mut promotion, 9, [7; 3]), Step::StopCopying(vec!["a".into(), "b".into()]));
}

#[test]
fn late_writes_are_those_beyond_the_cleared_end_of_the_same_topic() {
    let mut local = local(&[("late", Promoted), ("quiet", Promoted), ("again", Promoted), ("copied", Copying)]);
    local.topics.values_mut().for_each(|topic| topic.cleared_ends = BTreeMap::from([(0, 5)]));
    let mut catalog = catalog(&["late", "quiet", "again", "copied"]);
    catalog.get_mut("again").unwrap().id = TopicId([8; 16]);
    let writes = late_writes(&local, &catalog, &ends(&[("late", 7), ("quiet", 5), ("again", 9), ("copied", 9)]));
    assert_eq!(
        writes.iter().map(|one| (&*one.topic, one.from_offset, one.to_offset)).collect::<Vec<_>>(),
        [("late", 5, 7)]
    );
}

fn subjects(items: &Items, local: &Local) -> Vec<String> {
    items.findings(local).warnings.into_iter().map(|warning| warning.subject).collect()
}

fn described(acl: &Acl) -> DescribeAclsResource {
    DescribeAclsResource {
        resource_type: acl.resource_type.code(),
        resource_name: acl.name.clone(),
        pattern_type: acl.pattern.code(),
        acls: vec![AclDescription {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        }],
    }
}

#[test]
fn acls_follow_except_for_promoted_topics_and_the_denial_that_closes_the_source() {
    let read = |user: &str, topic| Acl::allow(user, Operation::Read, ResourceType::Topic, topic);
    let deny = |acl| Acl { permission: Permission::Deny, ..acl };
    let fence = deny(Acl::allow("User:*", Operation::Write, ResourceType::Topic, "a"));
    let (added, denied, revoked, frozen) =
        (read("User:a", "a"), deny(read("User:z", "a")), read("User:b", "a"), read("User:c", "moved"));
    let mut local = local(&[("a", Copying), ("moved", Promoted)]);
    for acl in [&revoked, &frozen, &read("User:local", "a")] {
        Arc::make_mut(&mut Arc::make_mut(&mut local.image).acls).set(acl.clone(), true);
    }
    let mut wanted = Wanted::default();
    let (selection, offsets) = (&Selection::of(&local.link).unwrap(), &Offsets::default());
    wanted.take_acls(
        &Reach { local: &local, selection, catalog: &catalog(&[]), offsets },
        [&added, &denied, &fence].map(described).into(),
    );
    let (mut items, owned) = (Items::default(), [&revoked, &frozen].map(|acl| Item::Acl(acl.into())));
    // The image does not have the link's records.
    wanted.differences.retain(|extra| extra.subject != revoked.principal);
    let changes = items.changes_from(at(0), &local, owned.iter(), wanted).unwrap();
    let changes: Vec<_> = changes.acls.iter().map(|record| (record.to_acl().unwrap(), record.removed)).collect();
    assert_eq!(changes, [(denied, false), (revoked, true), (added, false)]);
    assert_eq!(subjects(&items, &local), ["User:*", "User:c", "User:local"]);
    assert_eq!(
        items.changes_from(at(1), &local, owned.iter(), Wanted::default()),
        None,
        "the source denies DescribeAcls"
    );
}

#[test]
fn a_quota_that_was_set_here_stays() {
    let entity = |user: &str| QuotaEntity { user: Some(EntityName::Named(user.into())), client_id: None };
    let record = |user, value| v1::QuotaRecord::new(&entity(user), QuotaKey::ProducerByteRate, value);
    let mut local = local(&[]);
    for user in ["changed", "local", "removed", "same"] {
        Arc::make_mut(Arc::make_mut(&mut local.image).quotas.get_or_insert_default()).apply(&record(user, Some(1.0)));
    }
    let owned = ["changed", "removed", "same"].map(|user| Item::Quota(record(user, Some(1.0))));
    let quotas = [("changed", 2.0), ("local", 2.0), ("same", 1.0)]
        .map(|(user, value)| ((entity(user), QuotaKey::ProducerByteRate), value));
    let mut items = Items::default();
    let changes =
        items.changes_from(at(0), &local, owned.iter(), Wanted { quotas: Some(quotas.into()), ..Wanted::default() });
    assert_eq!(changes.unwrap().quotas, [record("changed", Some(2.0)), record("removed", None)]);
    assert_eq!(subjects(&items, &local), ["user local"]);
}

#[test]
fn commands_and_warnings_are_bounded() {
    let sizes = vec![COMMAND_BYTES - 1, 1, 1, 2 * COMMAND_BYTES, 1];
    assert_eq!(batches(sizes, |size| *size).iter().map(Vec::len).collect::<Vec<_>>(), [2, 1, 1, 1]);
    let warnings = (0..5).map(|number| warning("topic", &number.to_string(), "")).chain([warning("user", "u", "")]);
    let kept = summarize(warnings.collect(), 2);
    assert_eq!(kept.iter().map(|warning| &*warning.subject).collect::<Vec<_>>(), ["0", "1", "", "u"]);
    assert!(kept[2].text.starts_with("3 more"));
}

#[test]
fn only_repeated_slow_polls_lengthen_the_pause() {
    let mut pace = Pace::default();
    let pauses =
        [5_000, 10, 400, 500, 9_000, 9_000, 10].map(|ms| pace.pause_after(Duration::from_millis(ms)).as_secs());
    assert_eq!(pauses, [1, 1, 1, 4, 5, 30, 1]);
}

#[test]
fn a_stored_item_goes_only_when_it_is_disproved_before_its_topic_is_promoted() {
    let (mut stored, mut found) = (Findings::default(), Findings::default());
    for (topic, group) in [("a", "cured"), ("a", "unread"), ("moved", "forced")] {
        stored.miss(topic, warning("offsets", group, ""));
    }
    found.doubt("", warning("offsets", "unread", ""));
    found.miss("a", warning("config", "new", ""));
    let changes = found.settle(&local(&[("a", Copying), ("moved", Promoted)]), &stored.missing);
    let subjects = [changes.added, changes.removed].map(|all| Vec::from_iter(all.into_iter().map(|one| one.subject)));
    assert_eq!(subjects, [["new"], ["cured"]]);
}

#[test]
fn an_unread_item_stays_while_its_group_or_the_registry_is_in_doubt() {
    for (kind, removed_count) in [("settings", 0), ("schema", 0), ("config", 1)] {
        let (mut stored, mut found) = (Findings::default(), Findings::default());
        stored.miss("a", warning("unread", "workers", ""));
        found.doubt("", warning(kind, "", ""));
        assert_eq!(found.settle(&local(&[("a", Copying)]), &stored.missing).removed.len(), removed_count, "{kind}");
    }
}

#[test]
fn too_many_unread_items_add_no_other_kind_and_hide_none() {
    let (mut stored, mut found) = (Findings::default(), Findings::default());
    stored.miss("a", warning("offsets", "billing", ""));
    found.doubt("", warning("offsets", "billing", ""));
    (0..600).for_each(|group| found.miss("a", warning("unread", &group.to_string(), "")));
    let changes = found.settle(&local(&[("a", Copying)]), &stored.missing);
    assert!(changes.removed.is_empty() && changes.added.iter().all(|one| one.kind == "unread"));
}

#[test]
fn a_setting_that_should_follow_and_cannot_is_missing() {
    for (line, count) in [("!vendor.key=1", 1), ("!segment.bytes=x", 1), ("!min.insync.replicas=2", 0)] {
        let (local, catalog, mut topics) = (local(&[("a", Copying)]), catalog(&["a"]), Topics::default());
        topics.config_read("a".into(), &catalog["a"], Ok(values(&[line])), &BTreeMap::new(), 13);
        topic_changes(&mut topics, 0, &local, &catalog);
        assert_eq!(topics.findings().missing.len(), count, "{line}");
    }
}

#[test]
fn an_offset_is_deleted_only_if_the_source_twice_has_the_topic_and_not_the_offset() {
    let answer = |offsets| vec![SourceGroup { offsets, ..group(None, false) }];
    for (later_topic, groups, count) in [
        ("a", answer(Ok(Vec::new())), 1),
        ("other", answer(Ok(Vec::new())), 0),
        ("a", answer(Err(Unread::Denied(String::new()))), 0),
        ("a", vec![group(None, false)], 0),
        ("a", Vec::new(), 0),
    ] {
        let (local, mut deletions) = (local(&[("a", Copying)]), Deletions::default());
        let offsets = vec![v1::SourceOffset { topic_id: "a".into(), ..Default::default() }];
        deletions.written(&v1::SourceGroup { group_id: "g".into(), offsets, ..Default::default() });
        assert!(deletions.observe(at(0), &local, &catalog(&["a"]), &groups).is_empty());
        assert_eq!(deletions.observe(at(60), &local, &catalog(&[later_topic]), &groups).len(), count, "{groups:?}");
    }
}

/// It has no offsets.
fn subscriber(names: &[&str], patterns: &[&str]) -> SourceGroup {
    let [names, patterns] = [names, patterns].map(|texts| texts.iter().map(|text| (*text).to_owned()).collect());
    let subscription = Some(super::subscriptions::storable(names, patterns));
    SourceGroup { offsets: Ok(Vec::new()), subscription, ..group(None, false) }
}

#[test]
fn a_subscription_is_written_when_it_changes_if_it_may_concern_the_links_topics() {
    let (local, mut offsets) = (local(&[("a", Copying)]), Offsets::default());
    let mut follow = |group: SourceGroup| {
        let scope_of = |name: &str| match name {
            "a" => Scope::Copied,
            "missing" => Scope::Selected,
            _ => Scope::Outside,
        };
        offsets.observe(at(0), vec![group], None, scope_of);
        let change = offsets.changes(at(0), &local, &ends(&[("a", 5)])).pop()?;
        let written = change.subscription.clone().map(|one| [one.names, one.patterns].concat().join(" "));
        offsets.answered(at(0), &local, change, Outcome::Written);
        written
    };
    let positioned = SourceGroup { offsets: group(Some(3), false).offsets, ..subscriber(&["a"], &["a.*"]) };

    assert_eq!(follow(subscriber(&["other"], &[])), None);
    assert_eq!(follow(subscriber(&["missing", "no name", "other"], &[])).as_deref(), Some("missing other"));
    assert_eq!(follow(subscriber(&["missing", "other"], &[])), None);
    assert_eq!(follow(subscriber(&["other"], &[])).as_deref(), Some("other"));
    assert_eq!(follow(positioned.clone()).as_deref(), Some("a.*"));
    assert_eq!(follow(positioned).as_deref(), Some("a a.*"), "the name follows its offsets");
    assert_eq!(follow(group(Some(4), false)), None, "a source that reports none");
}

#[test]
fn a_group_without_offsets_is_deleted_only_if_the_source_reports_that_it_has_no_subscription() {
    let denied = SourceGroup { offsets: Err(Unread::Denied(String::new())), ..group(None, false) };
    for (groups, count) in [
        (vec![subscriber(&[], &[])], 1),
        (vec![subscriber(&[], &["a.*"])], 0),
        (vec![SourceGroup { subscription: None, ..subscriber(&[], &[]) }], 0),
        (vec![denied], 0),
        (Vec::new(), 0),
    ] {
        let (local, catalog, mut deletions) = (local(&[("a", Copying)]), catalog(&["a"]), Deletions::default());
        deletions.written(&v1::SourceGroup { group_id: "g".into(), ..Default::default() });
        assert!(deletions.held_groups(&local, &catalog).contains_key("g"));
        assert_eq!(deletions.observe(at(0), &local, &catalog, &groups).len(), count, "{groups:?}");
    }
}

#[test]
fn protection_and_the_groups_that_hold_records_are_copied() {
    let lines = ["deletion.protection=true", "retention.groups=billing", "retention.ms=5"];
    assert_eq!(translated(&lines), (lines.join(" "), String::new()));
}

#[test]
fn a_dead_letter_topic_is_copied_only_if_it_is_the_links() {
    let local = local(&[("dlq.copied", Copying)]);
    let (offsets, properties) = (Offsets::default(), crate::config::Properties::default());
    let here = Here {
        local: &local,
        planned_topics: &["dlq.planned"],
        offsets: &offsets,
        properties: &properties,
        node: NodeId(1),
    };

    for (topic, is_copied) in [("dlq.copied", true), ("dlq.planned", true), ("", true), ("dlq.free", false)] {
        let mut settings = GroupSettings::default();
        settings.source.insert("g".into(), Ok(values(&[&format!("!errors.deadletterqueue.topic.name={topic}")])));
        let (changes, findings) = settings.compare(&here);
        assert_eq!((changes.len() == 1, findings.warnings.is_empty()), (is_copied, is_copied), "{topic}");
    }
}
