//! `thalweg cluster restore --from URL` on one node. tests/cluster/recovery has the clusters of three.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tempfile::TempDir;
use thalweg_tests::restore::{await_restorable, topic};
use thalweg_tests::{Cli, Node, until};

/// A node whose bucket has the records a and b of the topic `t`.
struct Original {
    node: Node,
    cli: Cli,
    url: String,
    dir: TempDir,
}

impl Original {
    fn start() -> Option<Original> {
        let (node, dir) = (Node::own(&[])?, tempfile::tempdir().unwrap());
        let (cli, url) = (Cli::at(node.addr()), format!("file://{}/bucket", dir.path().display()));
        cli.ok(&format!("cluster config set remote.storage.url={url}"));
        cli.ok(&format!("topic create t {TIERED}"));
        cli.ok_with("topic produce t", b"a\nb\n");
        await_restorable(&cli, &url, &[("t", 2)]);
        Some(Original { node, cli, url, dir })
    }

    fn command(&self, name: &str) -> String {
        format!("cluster restore --from {} --data-dir {}", self.url, self.dir.path().join(name).display())
    }

    /// The report, and the node that was started afterwards.
    fn restore(&self, name: &str, flags: &str) -> (Value, Node, Cli) {
        let out = Cli::nowhere().ok(&format!("{} --format json {flags}", self.command(name))).out;
        let node = Node::try_start_in(&self.dir.path().join(name), &[]).unwrap();
        let cli = Cli::at(node.addr());
        (serde_json::from_str(out.lines().last().unwrap()).unwrap(), node, cli)
    }

    fn objects(&self, folder: &str) -> Vec<PathBuf> {
        files(&self.dir.path().join("bucket").join(folder))
    }
}

fn files(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
    let mut all = Vec::from_iter(entries.flat_map(|entry| files(&entry.unwrap().path())));
    all.sort();
    all
}

#[test]
fn a_restore_loses_exactly_what_it_announces() {
    let Some(mut old) = Original::start() else { return };
    old.cli.ok(&format!("topic create table {TIERED} -c cleanup.policy=compact"));
    old.cli.ok(&format!("topic create deleted {TIERED}"));
    old.cli.ok("topic create plain");
    for name in ["table", "deleted", "plain"] {
        old.cli.ok_with(&format!("topic produce {name} -K :"), b"key:value\n");
    }
    await_restorable(&old.cli, &old.url, &[("table", 1), ("deleted", 1)]);
    old.cli.ok("topic delete deleted");
    old.cli.ok("topic alter t --set remote.upload.interval.ms=3600000");
    old.cli.ok_with("topic produce t", b"lost\n");
    old.cli.ok("topic consume t -G behind -c 1");
    old.cli.ok("topic consume t -G ahead -c 3");
    await_restorable(&old.cli, &old.url, &[]);
    old.node.kill();

    let (report, _node, cli) = old.restore("new", "--yes");
    let end = |name| topic(&report, name)["partitions"][0]["end_offset"].as_i64();
    assert_eq!(["t", "table", "plain", "deleted"].map(end), [Some(2), Some(1), Some(0), None]);
    assert_eq!(report["lowered_groups"], serde_json::json!(["ahead"]));
    let ranges = |group: &Value| {
        let kinds = ["read_again", "maybe_read_again", "skipped", "read_and_lost"];
        kinds.map(|kind| Vec::from_iter(group[kind]["start"].as_i64().unwrap()..group[kind]["end"].as_i64().unwrap()))
    };
    assert_eq!(ranges(&report["groups"][0]), [vec![], vec![], vec![], vec![2]]);
    assert_eq!(ranges(&report["groups"][1]), [vec![], vec![1], vec![], vec![]]);
    cli.ok_with("topic produce t", b"c\n");
    let read = |words| cli.ok(&format!("topic consume {words} -e")).out;
    assert_eq!(["t", "t -G behind", "t -G ahead"].map(read), ["a\nb\nc\n", "b\nc\n", "c\n"]);
    assert_eq!(["table", "plain"].map(read), ["value\n", ""]);
}

/// The topic `out` has never uploaded, so no backup is known to precede its end.
#[test]
fn a_group_goes_back_to_an_older_backup_unless_it_is_to_keep_its_offsets() {
    let Some(mut old) = Original::start() else { return };
    old.cli.ok("topic create out -c remote.storage.enable=true");
    for _ in 0..2 {
        old.cli.ok("topic consume t -G writer -c 1");
        old.cli.ok("topic consume t -G reader -c 1");
        await_restorable(&old.cli, &old.url, &[]);
    }
    old.node.kill();

    let shown = Cli::nowhere().run(&old.command("new"));
    let row = shown.out.lines().find(|line| line.starts_with("writer")).unwrap();
    assert_eq!(Vec::from_iter(row.split_whitespace()).join(" "), "writer t:0 1 1 - - - MAY BE LOST");
    assert!(shown.err.contains("No backup is older than the end of every partition"), "{shown:?}");
    let unknown = Cli::nowhere().run(&format!("{} --keep-offsets raeder", old.command("new")));
    assert!(unknown.err.contains("no offsets of group raeder"), "{unknown:?}");
    let (_, _node, cli) = old.restore("new", "--yes --keep-offsets reader");
    assert_eq!(["writer", "reader"].map(|group| cli.ok(&format!("topic consume t -G {group} -e")).out), ["b\n", ""]);
}

#[test]
fn a_restore_fences_a_cluster_that_still_runs_and_can_itself_be_restored() {
    let Some(old) = Original::start() else { return };
    let (_, mut node, cli) = old.restore("second", "--yes");
    old.cli.ok_with("topic produce t", b"fenced\nfenced\n");
    old.cli.run_until("cluster health", |ran| ran.out.contains("taken over"));
    cli.ok_with("topic produce t", b"c\n");
    await_restorable(&cli, &old.url, &[("t", 3)]);
    node.kill();
    let (_, _node, cli) = old.restore("third", "--yes");
    assert_eq!(cli.ok("topic consume t -e").out, "a\nb\nc\n");
}

#[test]
fn a_missing_directory_is_reported_and_does_not_come_back_empty() {
    let Some(mut old) = Original::start() else { return };
    let (bucket, aside) = (old.dir.path().join("bucket"), old.dir.path().join("aside"));
    old.node.stop();
    fs::rename(&bucket, &aside).unwrap();
    assert!(Cli::nowhere().run(&old.command("new")).err.contains("does not exist"));
    old.node.restart();
    until("health names the directory", || old.cli.run("cluster health").out.contains("does not exist"));
    assert!(!bucket.exists());
    fs::rename(&aside, &bucket).unwrap();
    old.cli.ok_with("topic produce t", b"c\n");
    await_restorable(&old.cli, &old.url, &[("t", 3)]);
}

#[test]
fn drills_and_refused_restores_leave_the_bucket_as_it_was() {
    let Some(mut old) = Original::start() else { return };
    let (tool, backup) = (Cli::nowhere(), old.dir.path().join("backup"));
    old.cli.ok(&format!("cluster backup {}", backup.display()));
    old.node.stop();
    let before = old.objects("");

    assert!(tool.run(&old.command("unconfirmed")).err.contains("add --yes"));
    let own = old.node.data_dir().display().to_string();
    assert!(
        tool.run(&format!("cluster restore --from {} --data-dir {own} --yes", old.url)).err.contains("empty disks")
    );
    let newest = old.objects("topics").pop().unwrap();
    let intact = fs::read(&newest).unwrap();
    fs::write(&newest, &intact[..intact.len() - 1]).unwrap();
    let refused = tool.run(&format!("{} --yes", old.command("corrupt")));
    assert!(refused.err.contains(newest.file_name().unwrap().to_str().unwrap()), "{refused:?}");
    fs::write(&newest, intact).unwrap();

    let (_, mut drill, cli) = old.restore("drill", "--yes --read-only");
    assert_eq!(cli.ok("topic consume t -e").out, "a\nb\n");
    assert_ne!(cli.run_with("topic produce t", b"c\n").code, 0);
    cli.ok("topic delete t");
    drill.stop();

    let from_file = |dir: &str| format!("cluster restore {} --data-dir {dir} --read-only --yes", backup.display());
    let empty = tool.run(&from_file(&old.dir.path().join("empty").display().to_string()));
    assert!(empty.code == 1 && empty.err.contains("--from URL --read-only"), "{empty:?}");
    assert!(!tool.ok(&from_file(&own)).err.contains("takes"));
    old.node.restart();
    assert_eq!(old.cli.ok("topic consume t -e").out, "a\nb\n");
    old.node.stop();
    assert_eq!(old.objects(""), before);
}

const TIERED: &str = "-c remote.storage.enable=true -c remote.upload.interval.ms=100";
