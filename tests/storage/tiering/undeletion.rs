//! A deleted topic's part in the bucket.

use thalweg_tests::{S3, until};

use super::fixture::{EVICTING, Tiered};

#[test]
fn a_deleted_topic_keeps_its_objects_until_its_grace_ends() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 3, &[EVICTING]);
    tiered.write_and_evict(0..5);
    tiered.cli.ok("topic alter t --set remote.log.copy.disable=true");
    tiered.write(5..8);
    tiered.cli.ok("topic delete t");
    // A later topic's objects go, so those of `t` would have gone too.
    tiered.cli.ok("topic create later -p 1 -c remote.storage.enable=true -c remote.upload.interval.ms=100");
    tiered.cli.ok("topic produce later --value v");
    let only_t = || s3.keys("topics/").iter().all(|key| key.starts_with(&tiered.folder));
    until("the later topic's upload", || !only_t());
    tiered.cli.ok("topic alter later --set retention.ms=1");
    tiered.cli.ok("topic delete later");
    until("the later topic's objects go", only_t);

    tiered.cli.ok("topic undelete t --yes");
    tiered.cluster.until_in_sync("t", 3);
    tiered.cli.ok("topic alter t --set remote.log.copy.disable=false");
    tiered.write_and_evict(8..10);
    tiered.assert_readable(0..10);

    tiered.cli.ok("topic delete t");
    tiered.cli.ok("cluster config set delete.topic.grace.ms 0");
    until("the objects go", || tiered.keys(&s3).is_empty());
}

#[test]
fn after_the_loss_of_all_disks_the_bucket_returns_its_part_of_a_deleted_topic() {
    let s3 = S3::start();
    let mut tiered = Tiered::start(&s3, 2, &[EVICTING]);
    tiered.write_and_evict(0..5);
    tiered.cli.ok("topic delete t");
    for broker in 0..2 {
        tiered.cluster.kill(broker);
        tiered.cluster.replace_disk(broker);
        tiered.cluster.restart(broker);
    }
    tiered.cluster.until_applied();

    assert!(tiered.cli.run("topic undelete t --yes").err.contains("--accept-data-loss"));
    tiered.cli.ok("topic undelete t --accept-data-loss --yes");
    tiered.cluster.until_in_sync("t", 2);
    until("the leader starts from the bucket", || tiered.cli.run("topic consume t -e").out.lines().count() == 5);
    tiered.write(5..6);
    tiered.assert_readable(0..6);
}
