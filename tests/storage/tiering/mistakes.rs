//! An operator's mistakes delete no object, and each has a way out.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use thalweg_tests::restore::await_restorable;
use thalweg_tests::{Cli, Node, until, until_value};

use super::fixture::objects_below;

/// A node that tiers all topics, and whose bucket has the records a and b of the topic `t`.
struct Site {
    node: Node,
    cli: Cli,
    dir: TempDir,
}

impl Site {
    fn start(settings: &[&str]) -> Site {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::try_start_in(&dir.path().join("data"), &[QUICK, settings].concat()).unwrap();
        let site = Site { cli: Cli::at(node.addr()), node, dir };
        site.cli.ok(&format!("{} {TIERED}", site.set_url("bucket")));
        site.cli.ok("topic create t");
        site.cli.ok_with("topic produce t", b"a\nb\n");
        await_restorable(&site.cli, &site.url("bucket"), &[("t", 2)]);
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn url(&self, name: &str) -> String {
        format!("file://{}", self.path(name).display())
    }

    fn set_url(&self, name: &str) -> String {
        format!("cluster config set remote.storage.url={}", self.url(name))
    }

    /// Kills the node, and starts a restored one without its own settings.
    fn restore(&mut self) -> (Node, Cli) {
        self.node.kill();
        let (url, dir) = (self.url("bucket"), self.path("restored"));
        Cli::nowhere().ok(&format!("cluster restore --from {url} --data-dir {} --yes", dir.display()));
        let node = Node::try_start_in(&dir, QUICK).unwrap();
        let cli = Cli::at(node.addr());
        (node, cli)
    }
}

/// Skips files that are deleted meanwhile.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).into_iter().flatten().flatten() {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() { copy(&from, &to) } else { drop(fs::copy(from, to)) }
    }
}

fn refused(cli: &Cli, line: &str, reason: &str) {
    let ran = cli.run(line);
    assert!(ran.code != 0 && ran.err.contains(reason), "{line}: {ran:?}");
}

fn await_health(cli: &Cli, words: &str) {
    until_value(words, || cli.run("cluster health"), |ran| ran.out.contains(words) || ran.err.contains(words));
}

#[test]
fn settings_that_releases_without_tiering_skipped_give_warnings() {
    let cases = [
        ("remote.storage.enable=true", "its default for all topics is log.remote.storage.enable"),
        ("remote.storage.uri=file:///a", "did you mean 'remote.storage.url'"),
        ("log.remote.other=1", "unknown property 'log.remote.other'"),
        ("log.local.retention.ms=-5", "invalid value '-5' for log.local.retention.ms"),
        ("log.local.retention.bytes=1000", "no effect until remote.storage.url is set"),
        ("rsm.config.storage.key=hunter2", "replace it with remote.storage.url"),
        ("listener.name.a.remote.other=1", "it cannot be set for one listener"),
    ];
    let Some(node) = Node::own(&cases.map(|(setting, _)| setting)) else { return };
    let log = node.log();
    for (setting, warning) in cases {
        assert!(log.contains(warning) && !log.contains("hunter2"), "{setting}: {log}");
    }
}

#[test]
fn a_restore_keeps_the_retention_that_only_the_lost_nodes_files_had() {
    let mut site = Site::start(&["log.retention.hours=8760"]);
    let (_node, cli) = site.restore();
    let shown = cli.ok("cluster config get log.retention.ms").out;
    assert!(shown.contains("31536000000"), "{shown}");
    assert_eq!(cli.ok("topic consume t -e").out, "a\nb\n");
}

#[test]
fn a_bucket_without_its_owner_object_can_be_claimed_again_and_restored() {
    let mut site = Site::start(&[]);
    let claim = format!("cluster claim-bucket {} --yes", site.url("bucket"));
    fs::remove_dir_all(site.path("bucket/owner")).unwrap();
    await_health(&site.cli, "cluster claim-bucket");
    site.cli.ok(&claim);
    site.cli.ok_with("topic produce t", b"c\n");
    await_restorable(&site.cli, &site.url("bucket"), &[("t", 3)]);

    fs::remove_dir_all(site.path("bucket/owner")).unwrap();
    let (_node, cli) = site.restore();
    assert_eq!(cli.ok("topic consume t -e").out, "a\nb\nc\n");
    cli.ok_with("topic produce t", b"d\n");
    await_restorable(&cli, &site.url("bucket"), &[("t", 4)]);

    site.node.restart();
    refused(&site.cli, &claim, "taken over");
    fs::remove_dir_all(site.path("bucket/owner")).unwrap();
    refused(&site.cli, &claim, "taken over");
}

#[test]
fn an_incomplete_copy_replaces_only_a_bucket_that_is_lost() {
    let site = Site::start(&[]);
    copy(&site.path("bucket/owner"), &site.path("copy/owner"));
    refused(&site.cli, &site.set_url("copy"), "lacks the object topics/");

    fs::rename(site.path("bucket"), site.path("lost")).unwrap();
    fs::create_dir(site.path("empty")).unwrap();
    refused(&site.cli, &site.set_url("empty"), "cluster claim-bucket");
    site.cli.ok(&format!("cluster claim-bucket {} --yes", site.url("empty")));
    site.cli.ok(&site.set_url("empty"));
    site.cli.ok("topic alter t --set remote.storage.enable=false --set remote.log.delete.on.disable=true");
    await_restorable(&site.cli, &site.url("empty"), &[("t", 0)]);
    site.cli.ok("topic alter t --set remote.storage.enable=true");
    await_restorable(&site.cli, &site.url("empty"), &[("t", 2)]);
}

/// Method: periodic checks are a day apart. A new leader also checks once, so the bucket is replaced twice.
#[test]
fn a_bucket_that_is_replaced_at_the_same_url_gets_the_records_and_the_metadata_again() {
    let mut site = Site::start(&[
        "remote.backup.interval.ms=86400000",
        "remote.delete.delay.ms=86400000",
        "log.retention.check.interval.ms=86400000",
    ]);
    // A broker reads the owner object as it starts.
    site.node.stop();
    site.node.restart();

    let has_objects = |folder: &str| !objects_below(&site.path("bucket").join(folder)).is_empty();
    for lost in ["first", "second"] {
        site.cli.ok(&format!("cluster claim-bucket {} --yes", site.url("empty")));
        fs::rename(site.path("bucket"), site.path(lost)).unwrap();
        fs::rename(site.path("empty"), site.path("bucket")).unwrap();
        until("the records in the new bucket", || has_objects("topics"));
    }
    until("the metadata in the new bucket", || has_objects("metadata"));

    await_restorable(&site.cli, &site.url("bucket"), &[("t", 2)]);
    let (_node, cli) = site.restore();
    assert_eq!(cli.ok("topic consume t -e").out, "a\nb\n");
}

/// Method: a trim during the pause makes the newest object one without records.
#[test]
fn a_copy_needs_the_newest_records_but_not_the_trims_after_them() {
    let mut site = Site::start(&[]);
    site.cli.ok("topic alter t --set remote.log.copy.disable=true");
    copy(&site.path("bucket"), &site.path("early"));
    let newest = |bucket: &str| objects_below(&site.path(bucket).join("topics")).pop().unwrap();
    let with_records = newest("bucket");
    site.cli.ok("topic trim t --to 1");
    until("the trim's object", || newest("bucket") != with_records);

    copy(&site.path("bucket"), &site.path("cut"));
    fs::write(site.path("cut").join(with_records.strip_prefix(site.path("bucket")).unwrap()), "a part").unwrap();
    refused(&site.cli, &site.set_url("cut"), with_records.file_name().unwrap().to_str().unwrap());

    site.cli.ok(&site.set_url("early"));
    site.cli.ok("topic alter t --set remote.log.copy.disable=false");
    site.cli.ok_with("topic produce t", b"c\n");
    await_restorable(&site.cli, &site.url("early"), &[("t", 3)]);
    fs::rename(site.path("bucket"), site.path("old")).unwrap();
    fs::rename(site.path("early"), site.path("bucket")).unwrap();
    let (_node, cli) = site.restore();
    assert_eq!(cli.ok("topic consume t -e").out, "b\nc\n");
}

#[test]
fn an_old_copy_of_the_data_directory_is_fenced() {
    let mut site = Site::start(&[]);
    site.node.stop();
    copy(&site.path("data"), &site.path("snapshot"));
    site.node.restart();
    // Each change is one entry. The copy adds a few of its own as it starts.
    for number in 0..20 {
        site.cli.ok(&format!("topic alter t --set retention.bytes={}", 1_000_000 + number));
    }
    await_restorable(&site.cli, &site.url("bucket"), &[]);
    let snapshot = Node::try_start_in(&site.path("snapshot"), QUICK).unwrap();
    let cli = Cli::at(snapshot.addr());
    await_health(&cli, "older copy of its data directories");
    cli.ok("cluster config set delete.topic.grace.ms 0");
    cli.ok("topic delete t");
    await_health(&cli, "may not change the bucket");
    site.cli.ok_with("topic produce t", b"c\n");
    await_restorable(&site.cli, &site.url("bucket"), &[("t", 3)]);
}

#[test]
fn switching_the_default_off_does_not_act_on_an_old_confirmation() {
    let site = Site::start(&[]);
    let off = "cluster config set log.remote.storage.enable false";
    site.cli.ok("topic alter t --set remote.log.delete.on.disable=true");
    refused(&site.cli, off, "would delete the records of topic 't'");
    site.cli.ok("topic alter t --set remote.log.delete.on.disable=false");
    site.cli.ok(off);
}

const TIERED: &str = "log.remote.storage.enable=true log.remote.upload.interval.ms=100";
const QUICK: &[&str] = &["remote.backup.interval.ms=100", "remote.delete.delay.ms=200"];
