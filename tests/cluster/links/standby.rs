//! A standby equals its primary or fails its health check, and a failback changes only what the acting primary changed.

use std::time::Duration;

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use serde_json::json;
use thalweg_client::{Acknowledge, Client, ClientConfig, ShareConfig, ShareConsumer};
use thalweg_tests::calls::{group_id, metadata, text, topic_name};
use thalweg_tests::link::{Pair, committed_offset};
use thalweg_tests::transaction::Producer;
use thalweg_tests::{Cli, Node, until, until_value};

use super::failback::{read, reverse_line, write};
use super::following::until_shown;
use super::rights::AUTHORIZER;

#[track_caller]
fn until_unhealthy(at: &Cli, text: &str) {
    at.run_until("cluster health", |ran| ran.code == 1 && ran.out.contains(text));
}

#[test]
fn a_local_right_or_quota_fails_the_health_of_a_standby_and_only_warns_on_another_link() {
    let pair = Pair::start_with(&AUTHORIZER, &AUTHORIZER);
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create orders");
    for at in [old, new] {
        at.ok("acl add --principal both --operation read --topic orders");
        at.ok("quota set --user both --produce 1MiB");
    }
    new.ok("acl add --principal stale --operation read --topic ord --prefixed");
    new.ok("acl add --principal unrelated --operation read --topic payroll");
    pair.link("--topics orders");
    pair.until_status("the source lacks it for orders");
    new.ok("cluster health");

    new.ok("link update old --standby");
    until_unhealthy(new, "User:stale");
    assert!(new.run("link promote old").err.contains("User:stale"));
    new.ok("acl delete --principal stale --yes");
    new.ok("quota set --user stale --produce 1MiB");
    until_unhealthy(new, "user stale");
    new.ok("quota delete --user stale");
    new.run_until("cluster health", |ran| ran.code == 0);

    old.ok("acl delete --principal both --yes");
    old.ok("quota delete --user both");
    until_shown(new, "acl list", &["unrelated"], &["both"]);
    until_shown(new, "quota list", &[], &["both"]);
}

#[test]
fn a_standby_follows_limits_and_a_failback_brings_their_changes_home() {
    let pair = Pair::start_with(&[], &[]);
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create orders -p 2");
    old.ok("limit set shop --prefix ord --partitions 1");
    for at in [old, new] {
        at.ok("limit set both --prefix o --partitions 1");
    }
    new.ok("limit set stale --prefix or --partitions 1");
    new.ok("limit set unrelated --prefix u --partitions 1");
    pair.link("--topics orders --standby");
    until_shown(new, "limit list", &["shop", "2 of 1"], &[]);
    until_unhealthy(new, "limit stale");
    new.ok("limit delete stale");

    old.ok("limit delete both");
    old.ok("limit set shop --prefix ord --partitions 5");
    until_shown(new, "limit list", &["2 of 5"], &["both"]);
    new.run_until("cluster health", |ran| ran.code == 0);

    new.ok("link promote old");
    new.ok("limit delete unrelated");
    new.ok("limit set shop --prefix ord --partitions 9");
    let back = reverse_line(old, "back", &pair.target);
    assert_eq!(old.json(&format!("{back} --dry-run"))["quotas"], json!(["limit shop: --prefix=ord --partitions 9"]));
    old.ok(&back);
    until_shown(old, "limit list", &["2 of 9"], &[]);
}

#[test]
fn a_failback_removes_revoked_rights_and_names_those_that_it_cannot() {
    let pair = Pair::start_with(&AUTHORIZER, &AUTHORIZER);
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create orders");
    let id = Producer::new(&mut pair.source.conn()).name.0.to_string();
    old.ok(&format!("acl add --principal shop --operation write --topic orders --transactional-id {id}"));
    old.ok("acl add --principal wide --operation read --topic ord --prefixed");
    old.ok("acl add --principal unrelated --operation read --topic payroll --group payroll");
    pair.link("--topics orders");
    new.ok("link promote old");
    new.ok("acl delete --principal shop --yes");
    new.ok("acl delete --principal wide --yes");

    let back = reverse_line(old, "back", &pair.target);
    let plan = old.json(&format!("{back} --dry-run"));
    assert_eq!(plan["removed_acls"].as_array().unwrap().len(), 2, "{plan}");
    assert_eq!(plan["missing"][0]["subject"], "User:wide");
    // No copied ACL is left to show that the source's link could read them.
    let refused = old.run(&back);
    assert!(refused.code == 1 && refused.err.contains("--acls=false"), "{refused:?}");
    old.ok(&format!("{back} --force"));
    until_shown(old, "acl list", &["User:unrelated Allow Read Group", "User:unrelated Allow Read Topic"], &["shop"]);
    until_unhealthy(old, "User:wide");
}

#[test]
fn an_old_primary_keeps_the_acls_of_groups_that_leave_its_link() {
    let pair = Pair::start_with(&AUTHORIZER, &AUTHORIZER);
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create orders");
    old.ok("acl add --principal shop --operation read --topic orders --group billing --group payroll");
    pair.link("--topics orders");
    new.ok("link promote old");
    old.ok(&reverse_line(old, "back", &pair.target));

    old.ok("link update back --groups billing");
    new.ok("acl add --principal later --operation read --topic orders");
    until_shown(old, "acl list", &["User:later"], &[]);
    assert!(old.ok("acl list").out.contains("payroll"));
}

#[test]
fn a_failback_names_deleted_topics_and_groups_and_removes_their_revoked_rights() {
    let pair = Pair::start_with(&AUTHORIZER, &AUTHORIZER);
    let (old, new) = (&pair.old, &pair.new);
    for topic in ["orders", "orders.v1"] {
        old.ok(&format!("topic create {topic}"));
    }
    for group in ["active", "retired"] {
        old.ok(&format!("group seek {group} -t orders --to earliest"));
    }
    for user in ["kept", "revoked"] {
        old.ok(&format!("acl add --principal {user} --operation read --topic orders.v1"));
    }
    pair.link("--topics orders.*");
    new.ok("link promote old");
    new.ok("topic delete orders.v1 --yes");
    new.ok("group delete retired --yes");
    new.ok("acl delete --principal revoked --yes");
    old.ok("topic create orders-v1");
    old.ok("acl add --principal uncopied --operation read --topic orders-v1");

    let report = old.json(&reverse_line(old, "back", &pair.target));
    assert_eq!(report["deleted_topics"], json!(["orders.v1"]));
    assert_eq!(report["local_only_groups"], json!(["retired"]));
    until_shown(old, "acl list", &["User:kept", "User:uncopied"], &["User:revoked"]);
}

/// Method: an open transaction delays the first run, and a file in place of a topic's folder stops it after the hold.
#[test]
fn a_failback_deletes_the_topics_that_the_standby_deleted_once_their_records_are_saved() {
    let pair = Pair::start();
    let (old, new) = (&pair.old, &pair.new);
    for topic in ["gone", "anew", "namesake", "t"] {
        old.ok(&format!("topic create {topic}"));
        write(old, topic, "copied");
    }
    pair.link("--topics .* --standby");
    new.ok("link promote old");
    write(old, "gone", "late");
    old.ok("topic add-partitions anew --to 2");
    old.ok("topic produce anew -p 1 --value added");
    new.ok("topic delete gone anew namesake --yes");
    old.ok("topic delete namesake --yes");
    for (at, topic) in [(new, "anew"), (old, "namesake")] {
        at.ok(&format!("topic create {topic}"));
        write(at, topic, "other");
    }

    let back = reverse_line(old, "back", &pair.target);
    let plan = old.ok(&format!("{back} --dry-run")).out;
    assert!(plan.contains("deletes them here:\n  anew\n  gone\n"), "{plan}");
    let transaction = Producer::new(&mut pair.source.conn());
    assert_eq!(transaction.add(&mut pair.source.conn(), 3, "gone", &[0]), [0]);
    let waiting = old.start(&back);
    until("the link exists", || old.run("link status back").code == 0);
    let folder = old.home().join(format!("back-{}", old.json("link status back")["id"].as_str().unwrap()));
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join("gone"), "").unwrap();
    transaction.successor(&mut pair.source.conn());
    assert!(waiting.end().err.contains("gone is not reversed"));
    assert_eq!(read(old, "gone -e"), "copied late");

    std::fs::remove_file(folder.join("gone")).unwrap();
    let report = old.ok(&back).out;
    for (file, value) in [("0-0-0-1.unverified.ndjson", "copied"), ("0-1-1-1.lost.ndjson", "late")] {
        let path = folder.join("gone").join(file);
        assert!(std::fs::read_to_string(&path).unwrap().contains(value));
        assert!(report.contains(&format!("\n  {}\n", path.display())), "{report}");
    }
    assert!(std::fs::read_to_string(folder.join("anew/1-0-0-1.lost.ndjson")).unwrap().contains("added"));
    until_shown(old, "topic list", &["anew"], &["gone"]);
    pair.until_copied("anew");
    assert_eq!([read(old, "anew -e"), read(old, "namesake -e")], ["other", "other"]);
}

#[test]
fn a_standby_auto_creates_no_topic_of_its_link_until_its_promotion() {
    let pair = Pair::start();
    let (old, new) = (&pair.old, &pair.new);
    let is_created = |at: &Node, name: &str| metadata(&mut at.conn(), 9, Some(&[name]), true).topics[0].error_code != 3;
    for topic in ["orders", "orders-gone"] {
        old.ok(&format!("topic create {topic}"));
    }
    pair.link("--topics orders.* --standby");
    assert!(!is_created(&pair.target, "orders-new") && is_created(&pair.target, "payroll"));
    new.ok("link promote old");
    assert!(is_created(&pair.target, "orders-new"));

    new.ok("topic delete orders-gone --yes");
    old.ok(&reverse_line(old, "back", &pair.target));
    assert!(!is_created(&pair.source, "orders-gone"));
    old.ok("link promote back");
    assert!(is_created(&pair.source, "orders-gone"));
}

/// Method: `uncopied` appears at the old primary after the promotion, `forked` was in use at the standby before the link, and
/// the link stops copying `narrowed`.
#[test]
fn a_failback_deletes_only_the_groups_that_the_standby_had_copied_and_deleted() {
    let pair = Pair::start();
    let (old, new) = (&pair.old, &pair.new);
    for topic in ["t", "outside"] {
        old.ok(&format!("topic create {topic}"));
    }
    for group in ["retired", "forked", "wider", "excluded", "narrowed"] {
        old.ok(&format!("group seek {group} -t t --to earliest"));
    }
    old.ok("group seek wider -t outside --to earliest");
    old.ok("group seek queue -t t --to earliest --share");
    new.ok("topic create own");
    new.ok("group seek forked -t own --to earliest");
    pair.link("--topics t --standby");
    until_shown(new, "group list", &["retired", "wider", "excluded", "queue", "narrowed"], &[]);
    new.ok("link update old --groups [^n].*");
    until_unhealthy(new, "forked");
    new.ok("link promote old --force --yes");
    new.ok("group seek uncopied -t t --to earliest");
    for group in ["retired", "forked", "wider", "excluded", "queue", "uncopied", "narrowed"] {
        new.ok(&format!("group delete {group} --yes"));
    }
    old.ok("group seek uncopied -t t --to earliest");

    let back = format!("{} --groups [^e].*", reverse_line(old, "back", &pair.target));
    let plan = old.json(&format!("{back} --dry-run"));
    assert_eq!(plan["deleted_groups"], json!(["queue", "retired", "wider"]));
    assert_eq!(plan["local_only_groups"], json!(["excluded", "forked", "narrowed", "uncopied"]));
    old.ok(&back);
    old.ok("link promote back");
    until_shown(old, "group list", &["excluded", "forked", "narrowed", "uncopied", "wider"], &["queue", "retired"]);
    assert_eq!(["t", "outside"].map(|topic| committed_offset(&mut pair.source.conn(), "wider", topic).0), [-1, 0]);
}

/// Method: the topic of `waiting` does not exist, and that of `emptied` is deleted with it. `later` subscribes after the promotion.
#[test]
fn a_failback_deletes_the_groups_that_have_only_a_subscription() {
    let pair = Pair::start();
    let (old, new) = (&pair.old, &pair.new);
    let subscribe = |group: &str, topic: &str| {
        let join = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(group))
            .with_member_id(text("m"))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
            .with_topic_partitions(Some(Vec::new()));
        for request in [join.clone(), join.with_member_epoch(-1)] {
            assert_eq!(pair.source.conn().call(1, &request).error_code, 0);
        }
    };
    old.ok("topic create t gone");
    for (group, topic) in [("waiting", "future"), ("staying", "future"), ("emptied", "gone")] {
        subscribe(group, topic);
    }
    pair.link("--topics .* --standby");
    until_shown(new, "group list", &["waiting", "staying", "emptied"], &[]);
    new.ok("link promote old");
    new.ok("group delete waiting emptied --yes");
    new.ok("topic delete gone --yes");
    subscribe("later", "future");

    let back = reverse_line(old, "back", &pair.target);
    let plan = old.json(&format!("{back} --dry-run"));
    assert_eq!(plan["deleted_groups"], json!(["emptied", "waiting"]));
    assert_eq!(plan["local_only_groups"], json!(["later"]));
    old.ok(&back);
    old.ok("link promote back");
    until_shown(old, "group list", &["staying", "later"], &["emptied", "waiting"]);
}

#[test]
fn a_pair_whose_topics_were_all_deleted_still_changes_roles() {
    let pair = Pair::start();
    let (old, new) = (&pair.old, &pair.new);
    let (back, forth) = (reverse_line(old, "back", &pair.target), reverse_line(new, "old", &pair.source));
    old.ok("topic create gone");
    pair.link("--topics .* --standby");
    new.ok("link promote old");
    new.ok("topic delete gone --yes");
    old.ok(&back);
    assert_eq!(old.json(&back)["topics"], json!([]));

    assert_eq!(old.run("link promote back --topics gone").code, 3);
    assert_eq!(old.json("link promote back")["topics"], json!([]));
    assert_eq!(old.json("link status back")["state"], "promoted");
    assert_eq!(old.run(&back).code, 3, "the wrong direction is refused");
    old.ok("topic create later");
    write(old, "later", "a");
    new.ok(&forth);
    pair.until_copied("later");

    new.ok("link promote old");
    write(new, "later", "b");
    old.ok(&back);
    pair.until_copied("later");
    assert_eq!(old.json("link status back")["state"], "copying");
    assert_eq!(read(old, "later -e"), "a b");
}

#[test]
fn a_topic_or_a_copy_that_was_made_anew_does_not_block_the_second_reversal() {
    let pair = Pair::start();
    let (old, new) = (&pair.old, &pair.new);
    for topic in ["anew", "recopied"] {
        old.ok(&format!("topic create {topic}"));
        write(old, topic, "a");
    }
    pair.link("--topics .* --standby");
    new.ok("link promote old");
    old.ok(&reverse_line(old, "back", &pair.target));
    old.ok("topic delete recopied --yes");
    until("the fresh copy", || old.run("topic consume recopied -e").out.trim() == "a");
    old.ok("link promote back");
    old.ok("topic delete anew --yes");
    old.ok("topic create anew");
    write(old, "anew", "x y");

    new.ok(&reverse_line(new, "old", &pair.source));
    pair.until_copied("anew");
    assert_eq!([read(new, "anew -e"), read(new, "recopied -e")], ["x y", "a"]);
}

/// Method: an ACL on the cluster that lacks DescribeConfigs hides the quotas.
#[test]
fn a_failback_keeps_the_quotas_that_the_standby_could_not_read() {
    let pair = Pair::start_with(&["authorizer.enable=true", "allow.everyone.if.no.acl.found=true"], &[]);
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create t");
    old.ok("quota set --user shop --produce 1MiB");
    old.ok("acl add --principal ANONYMOUS --operation alter --cluster");
    pair.link("--topics t --standby");
    new.run_until("link status old --format json", |ran| ran.out.contains("quotas are not copied"));
    assert!(new.run("link promote old").err.contains("quotas are not copied"));
    new.ok("link promote old --force --yes");
    old.ok("acl delete --principal ANONYMOUS --yes");

    let plan = old.json(&format!("{} --dry-run", reverse_line(old, "back", &pair.target)));
    assert_eq!(plan["quotas"], json!([]));
    assert_eq!(plan["missing"][0]["kind"], "quota", "{plan}");
}

/// Method: a source without its link stands for one that does not say which keys were changed since its promotion.
#[test]
fn the_old_primary_keeps_a_retention_that_was_shortened_for_the_standby() {
    for has_link in [true, false] {
        let pair = Pair::start_with(&["log.retention.ms=-1"], &[]);
        let (old, new) = (&pair.old, &pair.new);
        old.ok("topic create t");
        write(old, "t", "history");
        pair.link("--topics t");
        pair.until_copied("t");
        new.ok("topic alter t --set retention.ms=86400000 --yes");
        new.ok("link promote old");
        new.ok("topic alter t --set max.message.bytes=2000000");
        // The trim stands for the standby's retention, which leaves no record to compare.
        new.ok(if has_link { "topic trim t --to 1" } else { "link delete old" });
        write(new, "t", "new");

        let back = format!("{} --force", reverse_line(old, "back", &pair.target));
        assert!(old.run(&format!("{back} --follow-trims")).err.contains("another retention"));
        let plan = old.ok(&format!("{back} --dry-run")).out;
        assert!(plan.contains("retention.ms stays -1") && plan.contains("max.message.bytes changes"), "{plan}");
        old.ok(&back);
        until_shown(old, "topic describe t -a", &["max.message.bytes 2000000", " retention.ms -1"], &[]);
        pair.until_copied("t");
        assert_eq!(read(old, "t -e"), "history new");
        new.ok("topic alter t --set retention.ms=172800000 --yes");
        until_shown(old, "topic describe t -a", &[" retention.ms 172800000"], &[]);
    }
}

#[test]
fn a_copy_that_cannot_read_its_settings_stops_deleting_until_it_can() {
    let pair = Pair::start_with(&["authorizer.enable=true", "allow.everyone.if.no.acl.found=true"], &[]);
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create t -c retention.ms=7000000 -c retention.bytes=8000000 -c cleanup.policy=compact,delete");
    pair.link("--topics t");
    new.ok("topic alter t --set retention.bytes=9000000 --yes");

    old.ok("acl add --principal ANONYMOUS --operation read --topic t");
    let stopped = [" retention.ms -1", "min.compaction.lag.ms 9223372036854775807", " retention.bytes 9000000"];
    until_shown(new, "topic describe t -a", &stopped, &[]);
    old.ok("acl delete --principal ANONYMOUS --yes");
    // A changed link asks again at once.
    new.ok("link update old --quotas=false");
    let following = [" retention.ms 7000000", "min.compaction.lag.ms 0", " retention.bytes 9000000"];
    until_shown(new, "topic describe t -a", &following, &[]);
}

/// Method: a topic whose bucket holds records cannot become compacted.
#[test]
fn a_copy_that_refuses_a_setting_stops_deleting_under_the_old_ones() {
    let (pair, bucket) = (Pair::start(), tempfile::tempdir().unwrap());
    let (old, new) = (&pair.old, &pair.new);
    old.ok("topic create t -c retention.ms=7000000");
    write(old, "t", "k:a");
    pair.link("--topics t");
    new.ok(&format!("cluster config set remote.storage.url file://{}", bucket.path().display()));
    new.ok("topic alter t --set remote.storage.enable=true --set remote.upload.interval.ms=100");
    let uploaded = || new.json("topic describe t")[0]["partitions"][0]["tier"]["uploaded_end_offset"].clone();
    until_value("the upload", uploaded, |end| *end == 1);

    old.ok("topic alter t --set cleanup.policy=compact --yes");
    until_shown(new, "topic describe t -a", &[" retention.ms -1", "cleanup.policy delete"], &[]);
    until_unhealthy(new, "refuses to follow");
}

#[test]
fn a_local_setting_is_reported_as_not_copied_only_until_the_copy_has_its_own() {
    let (pair, buckets) = (Pair::start(), [(); 2].map(|()| tempfile::tempdir().unwrap()));
    for (at, bucket) in [&pair.old, &pair.new].into_iter().zip(&buckets) {
        at.ok(&format!("cluster config set remote.storage.url file://{}", bucket.path().display()));
    }
    pair.old.ok("topic create t -c remote.storage.enable=true -c local.retention.ms=100000");
    pair.link("--topics t");
    let [tiering, retention] = ["remote.storage.enable=true is not copied", "local.retention.ms=100000 is not copied"];
    until_shown(&pair.new, "link status old", &[tiering, retention], &[]);

    pair.new.ok("topic alter t --set remote.storage.enable=true");
    until_shown(&pair.new, "link status old", &[retention], &[tiering]);
}

#[test]
fn a_promoted_queue_can_retry_the_jobs_that_failed_at_the_source() {
    let pair = Pair::start();
    pair.old.ok("topic create jobs");
    pair.old.ok("group alter mail --set share.delivery.count.limit=2");
    write(&pair.old, "jobs", "a b c");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::connect(ClientConfig::new(pair.source.addr())).await.unwrap();
        let (mut worker, mut count) = (ShareConsumer::new(&client, ShareConfig::new("mail", ["jobs"])).unwrap(), 0);
        while count < 4 {
            for job in worker.poll(Duration::from_secs(1)).await.unwrap() {
                let fails = job.record.offset.0 == 1;
                worker.acknowledge(&job, if fails { Acknowledge::Release } else { Acknowledge::Accept });
                count += 1;
            }
        }
        worker.commit().await.unwrap();
        worker.close().await.unwrap();
    });
    pair.link("--topics jobs");
    pair.new.ok("link promote old");
    assert_eq!(pair.new.json("group retry mail")[0]["count"], 1);
    assert_eq!(read(&pair.new, "jobs -G mail --share -e"), "b");
}

#[test]
fn a_promotion_counts_the_finished_jobs_that_a_queue_gets_again() {
    let pair = Pair::start();
    pair.old.ok("topic create jobs");
    for group in ["blocked", "waiting"] {
        pair.old.ok(&format!("group seek {group} -t jobs --to earliest --share"));
    }
    write(&pair.old, "jobs", "a b c d");
    pair.old.ok("group alter blocked --set share.retry.delay.ms=600000");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::connect(ClientConfig::new(pair.source.addr())).await.unwrap();
        let (mut worker, mut count) = (ShareConsumer::new(&client, ShareConfig::new("blocked", ["jobs"])).unwrap(), 0);
        while count < 4 {
            for job in worker.poll(Duration::from_secs(1)).await.unwrap() {
                worker.acknowledge(&job, if count == 0 { Acknowledge::Release } else { Acknowledge::Accept });
                count += 1;
            }
        }
        worker.commit().await.unwrap();
        worker.close().await.unwrap();
    });
    pair.link("--topics jobs");
    assert_eq!(
        pair.new.json("link promote old")["repeats"],
        json!([{"group": "blocked", "topic": "jobs", "count_max": 3}])
    );
}
