//! The commands on deleted topics, the space that those take, and erasure as a search of all files finds it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use thalweg_tests::calls::{append, topic_id};
use thalweg_tests::link::Pair;
use thalweg_tests::{Batch, Cli, Cluster, Node, until};

use crate::full_disk::small_disk;

/// Without repetitions, so that compression leaves it as it is.
const SECRET: &str = "q7Zk3vB9xW1mT5rLc8Yh";

/// The files below these folders that have [`SECRET`].
fn holders(folders: &[PathBuf]) -> Vec<PathBuf> {
    let entries = folders.iter().flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
    let has_secret = |path: &Path| {
        fs::read(path).is_ok_and(|bytes| bytes.windows(SECRET.len()).any(|window| window == SECRET.as_bytes()))
    };
    entries.flat_map(|path| if has_secret(&path) { vec![path] } else { holders(&[path]) }).collect()
}

/// Three brokers and a directory as the bucket, whose delay of an hour is unchanged.
struct Site {
    cluster: Cluster,
    cli: Cli,
    bucket: tempfile::TempDir,
}

impl Site {
    fn start() -> Site {
        let (cluster, bucket) = (Cluster::start(3, &[]), tempfile::tempdir().unwrap());
        let cli = cluster.cli();
        cli.ok(&format!("cluster config set remote.storage.url file://{}", bucket.path().display()));
        Site { cluster, cli, bucket }
    }

    /// Creates the topic `t`, and returns when the bucket and every journal have the secret.
    fn write_secret(&self, policy: &str) {
        self.cli.ok(&format!(
            "topic create t -p 1 -r 3 -c remote.storage.enable=true -c remote.upload.interval.ms=100 -c cleanup.policy={policy}"
        ));
        self.cluster.until_in_sync("t", 3);
        let before = holders(&[self.bucket.path().to_owned()]).len();
        until("every journal has the secret", || {
            self.cli.ok(&format!("topic produce t --key ann --value {SECRET}"));
            self.holders().iter().filter(|path| path.to_string_lossy().contains("thalweg.journal")).count() >= 3
        });
        until("the upload", || holders(&[self.bucket.path().to_owned()]).len() > before);
    }

    /// What a killed upload leaves.
    fn leave_staging_file(&self) {
        let id = topic_id(&mut self.cluster.conn(), "t").simple();
        fs::write(self.bucket.path().join(format!("topics/{id}/0/object#1")), SECRET).unwrap();
    }

    /// Copies a broker's log of `t`, and returns the copy's name.
    fn leave_stray(&self, broker: usize) -> String {
        let (dir, name) = (self.cluster.log_dir(broker), format!("t-0.{:032x}-stray", 7));
        fs::create_dir(dir.join(&name)).unwrap();
        for file in ["partition.metadata", "00000000000000000000.log"] {
            fs::copy(dir.join("t-0").join(file), dir.join(&name).join(file)).unwrap();
        }
        name
    }

    fn holders(&self) -> Vec<PathBuf> {
        let logs = (0..3).map(|broker| self.cluster.log_dir(broker));
        holders(&Vec::from_iter(logs.chain([self.bucket.path().to_owned()])))
    }
}

#[test]
fn a_purge_leaves_nothing_of_a_name_and_names_a_broker_that_is_down() {
    let mut site = Site::start();
    site.write_secret("delete");
    site.leave_staging_file();
    site.cli.ok("topic delete t");
    site.write_secret("delete");
    site.leave_stray(0);
    site.leave_stray(2);
    site.cli.ok("topic create t.1 -p 1 -r 3");
    site.cli.ok("topic produce t.1 --value neighbour");
    site.cluster.stop(2);

    let partial = site.cli.run("topic delete t --purge");
    assert!(partial.code == 1 && partial.err.contains("broker 3 is down"), "{partial:?}");
    let left = site.holders();
    assert!(!left.is_empty() && left.iter().all(|path| path.starts_with(site.cluster.log_dir(2))), "{left:?}");

    site.cluster.restart(2);
    site.cluster.until_in_sync("t.1", 3);
    assert!(site.cli.ok("topic delete t --purge").err.contains("purged topic t"));
    assert_eq!(site.holders(), Vec::<PathBuf>::new());
    assert_eq!(site.cli.json("topic list --deleted"), serde_json::json!([]));
    assert_eq!(site.cli.ok("topic consume t.1 -e").out, "neighbour\n");
    assert_eq!(site.cli.run("topic delete mistyped --purge").code, 3);
}

#[test]
fn compaction_says_where_old_values_remain_and_erases_them_on_request() {
    let site = Site::start();
    site.write_secret("compact");
    site.leave_staging_file();
    let stray = site.leave_stray(1);
    // So large that the backup does not outgrow the log.
    site.cli.ok(&format!("topic produce t --key ann --value {}", "new".repeat(10_000)));

    let plain = site.cli.ok("topic compact t");
    assert!(plain.err.contains("journal, and in the bucket's backup") && plain.err.contains("--purge"), "{plain:?}");
    assert!(!holders(&[site.bucket.path().to_owned()]).is_empty());
    let partial = site.cli.run("topic compact t --purge");
    assert!(partial.code == 1 && partial.err.contains(&stray), "{partial:?}");

    site.cli.ok(&format!("broker strays 2 --delete {stray}"));
    site.cli.ok("topic compact t --purge");
    assert_eq!(site.holders(), Vec::<PathBuf>::new());
    assert_eq!(site.cli.ok("topic consume t -e").out.len(), 30_001);
}

/// Method: the names differ only after the part that the name of a directory has room for.
#[test]
fn a_purge_spares_the_present_topic_and_a_similar_name() {
    let node = Node::start(&[]);
    let (cli, [one, other]) = (Cli::at(node.addr()), ["a", "b"].map(|end| "n".repeat(248) + end));
    for (name, value) in [(&one, SECRET), (&other, "kept")] {
        cli.ok(&format!("topic produce {name} --value {value}"));
        cli.ok(&format!("topic delete {name}"));
    }
    cli.ok(&format!("topic produce {one} --value present"));

    cli.ok(&format!("topic delete {one} --purge --only-deleted"));
    assert_eq!(holders(&[node.data_dir().to_owned()]), Vec::<PathBuf>::new());
    cli.ok(&format!("topic undelete {other} --yes"));
    assert_eq!([one, other].map(|name| cli.ok(&format!("topic consume {name} -e")).out), ["present\n", "kept\n"]);
}

#[test]
fn a_purge_follows_a_topic_to_its_new_name_and_compaction_names_a_predecessor() {
    let node = Node::start(&[]);
    let (cli, logs) = (Cli::at(node.addr()), node.data_dir().join("logs"));
    cli.ok(&format!("topic produce t --value {SECRET}"));
    let stray = logs.join(format!("t-0.{:032x}-stray", 7));
    fs::create_dir(&stray).unwrap();
    for file in ["partition.metadata", "00000000000000000000.log"] {
        fs::copy(logs.join("t-0").join(file), stray.join(file)).unwrap();
    }
    cli.ok("topic delete t");
    cli.ok("topic undelete t --as u --yes");
    let renamed = cli.run("topic delete t --purge");
    assert!(renamed.code == 1 && renamed.err.contains("restored as u"), "{renamed:?}");

    cli.ok("topic delete u");
    cli.ok("topic create u -c cleanup.policy=compact");
    let earlier = cli.run("topic compact u --purge");
    assert!(earlier.code == 1 && earlier.err.contains("--only-deleted"), "{earlier:?}");
    cli.ok("topic delete --purge --only-deleted u");
    cli.ok("topic compact u --purge");
    assert_eq!(holders(&[logs]), Vec::<PathBuf>::new());
}

/// Method: the test plays a drain that copies the deleted topic's log, and then discards that copy.
#[test]
fn a_purge_waits_for_the_partial_copy_of_a_kept_log() {
    let node = Node::start(&[]);
    let (cli, logs) = (Cli::at(node.addr()), node.data_dir().join("logs"));
    cli.ok(&format!("topic produce t --value {SECRET}"));
    let name = format!("kept-0.{}-future", topic_id(&mut node.conn(), "t").simple());
    fs::create_dir(logs.join(&name)).unwrap();
    fs::write(logs.join(&name).join("00000000000000000000.log"), SECRET).unwrap();
    cli.ok("topic delete t");

    let ran = cli.run_until("topic delete t --purge --timeout 2s", |ran| ran.code == 0 || ran.err.contains(&name));
    assert_eq!(ran.code, 1, "{ran:?}");
    fs::rename(logs.join(&name), logs.join(name.replace("-future", "-delete"))).unwrap();
    cli.ok("topic delete t --purge");
    assert_eq!(holders(&[logs]), Vec::<PathBuf>::new());
}

#[test]
fn a_purge_names_a_link_at_both_ends() {
    let pair = Pair::start();
    pair.old.ok("topic produce t --value v");
    pair.link("--topics t");
    pair.until_copied("t");
    for (cli, words) in [(&pair.old, "has copied t to the cluster at"), (&pair.new, "has copied t from its source")] {
        let ran = cli.run("topic delete t --purge");
        assert!(ran.code == 1 && ran.err.contains("erased from this cluster") && ran.err.contains(words), "{ran:?}");
    }
}

#[test]
fn the_printed_command_restores_the_right_one_of_several_topics() {
    let node = Node::start(&[]);
    let cli = Cli::at(node.addr());
    let delete = |value: &str| {
        cli.ok(&format!("topic produce t --value {value}"));
        cli.ok("topic delete t").err.split('`').nth(1).unwrap().strip_prefix("thalweg ").unwrap().to_owned()
    };
    assert!(delete("first").starts_with("topic undelete t"));
    for line in ["topic describe t", "topic consume t -e"] {
        let missing = cli.run(line);
        assert!(missing.code == 3 && missing.err.contains("`thalweg topic undelete t"), "{missing:?}");
    }
    cli.ok("topic create t");
    cli.ok("topic delete t");
    let undo = delete("second");
    assert_eq!(cli.json("topic list --deleted").as_array().unwrap().len(), 3);
    let preview = |grace: &str| cli.json(&format!("cluster config set delete.topic.grace.ms={grace} --dry-run"));
    assert_eq!((&preview("0")[0]["topics"][0], preview("2d")), (&"t".into(), serde_json::json!([])));
    let ambiguous = cli.run("topic undelete t --yes");
    assert!(ambiguous.code == 2 && ambiguous.err.contains("2 deleted topics are named t"), "{ambiguous:?}");

    let undo = undo.split(" -b ").next().unwrap();
    assert_eq!(cli.run(undo).code, 2, "a script needs --yes");
    cli.ok(&format!("{undo} --dry-run"));
    cli.ok(&format!("{undo} --yes"));
    assert_eq!(cli.ok("topic consume t -e").out, "second\n");

    assert!(cli.run("topic undelete t --yes").err.contains("--replace"));
    assert!(cli.ok("topic undelete t --replace --yes").err.contains("This deletes topic t: up to 1 record(s)"));
    cli.ok("topic undelete t --as beside --yes");
    assert_eq!(["t", "beside"].map(|name| cli.ok(&format!("topic consume {name} -e")).out), ["first\n", "second\n"]);
    assert_eq!(cli.run("topic undelete beside --yes").code, 3);
}

#[test]
fn the_last_copy_is_named_before_its_broker_is_removed_and_its_loss_needs_a_flag() {
    let mut cluster = Cluster::start(2, &[]);
    let cli = Cli::at(cluster.addr(0));
    cli.ok("topic create single -p 2 -r 1");
    cli.ok("topic create double -p 2 -r 2");
    for (name, partition) in [("single", 0), ("single", 1), ("double", 0)] {
        cli.ok(&format!("topic produce {name} --partition {partition} --value v"));
    }
    cli.ok("topic delete single double");
    until("the logs are set aside", || {
        cli.json("topic list --deleted").as_array().unwrap().iter().all(|topic| topic["kept_partitions"] == 2)
    });
    cluster.stop(1);

    assert_eq!(cli.run("topic undelete single --yes").code, 1);
    assert!(cli.ok("broker remove 2").err.contains("the deleted topic(s) single."));
    let refused = cli.run("topic undelete single --yes");
    assert!(refused.code == 1 && refused.err.contains("has no log left"), "{refused:?}");
    cli.ok("topic undelete single --accept-data-loss --yes");
    assert_eq!(cli.ok("topic consume single -e").out, "v\n");
}

/// Method: two topics of 70 MiB follow each other on a disk with room for 139 MiB, and no write of the second may be refused.
#[test]
fn a_deleted_topic_counts_as_free_and_goes_before_a_write_is_refused() {
    let Some(dir) = small_disk(208) else { return };
    let node = Node::try_start_in(&dir, &["log.dir.reserve.bytes=8388608"]).unwrap();
    let (cli, value) = (Cli::at(node.addr()), "x".repeat(512 << 10));
    let fill = |name: &str| {
        cli.ok(&format!("topic create {name} -p 1"));
        let mut conn = node.conn();
        for _ in 0..140 {
            // The broker gets the time to react, however slow the machine is.
            until("room for a write", || unused_mebibytes(&dir) > 14);
            append(&mut conn, name, Batch::values(&[&value]).encode());
        }
    };
    let metric = |name: &str| {
        let page = node.http_get("/metrics");
        let line = page.lines().find(|line| line.starts_with(name));
        line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
    };

    fill("old");
    cli.ok("topic delete old");
    until("its bytes count as free", || {
        metric("thalweg_log_bytes") == 0 && metric("thalweg_log_dir_free_bytes") > 100 << 20
    });
    fill("new");
    assert_eq!(cli.json("topic list --deleted")[0]["kept_partitions"], 0);
    assert!(cli.run("topic undelete old --yes").err.contains("--accept-data-loss"));
}

#[test]
fn the_preview_of_a_deletion_says_when_it_cannot_be_undone_for_the_whole_grace() {
    let Some(dir) = small_disk(208) else { return };
    let node = Node::try_start_in(&dir, &["log.dir.reserve.bytes=8388608"]).unwrap();
    let cli = Cli::at(node.addr());
    let preview = |words: &str| cli.ok(&format!("topic delete {words} --dry-run")).err;
    cli.ok("topic create large small -p 1");
    cli.ok("topic create brief -c retention.ms=90000");
    cli.ok("topic create held -c retention.ms=90000 -c retention.groups=g");
    cli.ok("topic create compacted -c retention.ms=90000 -c cleanup.policy=compact");
    for _ in 0..10 {
        append(&mut node.conn(), "large", Batch::values(&[&"x".repeat(512 << 10)]).encode());
    }
    assert!(preview("brief").contains("can be restored for only 1 min 30 s"));
    assert!(!preview("brief --purge").contains("can be restored"));
    cli.run_until("topic delete large held compacted --dry-run", |ran| ran.code == 0 && !ran.err.contains("restored"));

    // Above twice the reserve, and below that plus a sixteenth of the disk.
    fs::write(dir.join("filler"), vec![1; (unused_mebibytes(&dir) as usize - 24) << 20]).unwrap();
    assert!(preview("large").contains("cannot be restored whole: broker 1 is low on disk space"));
    cli.run_until("topic delete small --dry-run", |ran| ran.code == 0 && !ran.err.contains("restored"));
    cli.ok("topic delete large");
    cli.run_until("topic undelete large --dry-run", |ran| ran.err.contains("has no log left"));

    cli.ok("cluster config set delete.topic.grace.ms=0");
    assert!(preview("small").contains("cannot be restored: delete.topic.grace.ms is 0"));
}

fn unused_mebibytes(dir: &Path) -> u64 {
    let printed = Command::new("df").args(["-m", "--output=avail"]).arg(dir).output().unwrap().stdout;
    String::from_utf8(printed).unwrap().split_whitespace().last().unwrap().parse().unwrap()
}
