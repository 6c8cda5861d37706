//! Setting a bucket, its metadata backups, and the objects of deleted topics.

use std::fs;
use std::path::Path;

use thalweg_tests::calls::{append, create_replicated_topic, create_topic, delete_topic, read_from, topic_id};
use thalweg_tests::node::free_addr;
use thalweg_tests::{Batch, Cli, Cluster, Conn, Node, until};

use super::fixture::objects_below;

fn url(dir: &Path) -> String {
    format!("file://{}", dir.display())
}

fn has_objects(bucket: &Path, folder: &str) -> bool {
    !objects_below(&bucket.join(folder)).is_empty()
}

fn folder_of(conn: &mut Conn, topic: &str) -> String {
    format!("topics/{}", topic_id(conn, topic).simple())
}

fn refusal(cli: &Cli, url: &str) -> String {
    let ran = cli.run(&format!("cluster config set remote.storage.url={url}"));
    assert_ne!(ran.code, 0, "{url}");
    ran.err
}

#[test]
fn a_url_is_probed_and_can_change_only_to_a_copy_of_the_bucket() {
    let Some(node) = Node::own(&[]) else { return };
    let (cli, dir) = (Cli::at(node.addr()), tempfile::tempdir().unwrap());
    let [bucket, copy, file] = ["bucket", "copy", "file"].map(|name| dir.path().join(name));
    fs::write(&file, "").unwrap();
    for wrong in ["bucket".to_owned(), url(&file)] {
        assert!(refusal(&cli, &wrong).contains("remote.storage.url is refused"), "{wrong}");
    }
    cli.ok(&format!("cluster config set remote.storage.url={}", url(&bucket)));
    until("the claim is followed by a backup", || has_objects(&bucket, "metadata"));
    assert!(!has_objects(&bucket, "probe"));
    assert!(refusal(&cli, &url(&copy)).contains("does not exist"));
    fs::create_dir(&copy).unwrap();
    assert!(refusal(&cli, &url(&copy)).contains("copy all objects"));
    fs::create_dir_all(copy.join("owner")).unwrap();
    for path in objects_below(&bucket.join("owner")) {
        fs::copy(&path, copy.join(path.strip_prefix(&bucket).unwrap())).unwrap();
    }
    cli.ok(&format!("cluster config set remote.storage.url={}", url(&copy)));
    until("backups go to the new location", || has_objects(&copy, "metadata"));
}

#[test]
fn a_nodes_url_holds_from_its_first_request_and_another_cluster_cannot_use_it() {
    let dir = tempfile::tempdir().unwrap();
    let [bucket, other, data] = ["bucket", "other", "data"].map(|name| dir.path().join(name));
    let [setting, changed] = [&bucket, &other].map(|dir| format!("remote.storage.url={}", url(dir)));
    let mut node = Node::try_start_in(&data, &[&setting]).unwrap();
    assert_eq!(create_topic(&mut node.conn(), "t", 1, &[("remote.storage.enable", "true")]).error_code, 0);
    until("the cluster claims the bucket", || has_objects(&bucket, "metadata"));
    node.stop();

    let refused = Node::try_start_in(&dir.path().join("second"), &[&setting]).err().unwrap();
    assert!(refused.contains("belongs to cluster") && refused.contains("cluster restore --from"), "{refused}");
    let node = Node::try_start_in(&data, &[&changed]).unwrap();
    assert!(node.log().contains("remote.storage.url in this node's configuration has no effect"), "{}", node.log());
    assert!(!other.exists());
}

#[test]
fn a_nodes_defaults_wait_for_a_url() {
    let Some(node) = Node::own(&["log.remote.storage.enable=true", "log.remote.upload.interval.ms=100"]) else {
        return;
    };
    let (mut conn, bucket) = (node.conn(), tempfile::tempdir().unwrap());
    assert!(node.log().contains("no effect until remote.storage.url is set"), "{}", node.log());
    assert_eq!(create_topic(&mut conn, "t", 1, &[]).error_code, 0);
    append(&mut conn, "t", Batch::values(&["a"]).encode());
    Cli::at(node.addr()).ok(&format!("cluster config set remote.storage.url={}", url(bucket.path())));
    until("the topic is tiered", || has_objects(bucket.path(), "topics"));
}

#[test]
fn dev_with_a_bucket_tiers_every_topic() {
    let (cli, addr, http) = (Cli::nowhere(), free_addr(), free_addr());
    let (data, bucket) = (cli.home().join("data"), cli.home().join("bücket"));
    let mut dev = cli.start(&format!(
        "dev --data-dir {} --bucket {} --listen {addr} --http {http} --set log.remote.upload.interval.ms=100",
        data.display(),
        bucket.display()
    ));
    assert!(dev.line().contains("ready"));
    Cli::at(&addr).ok_with("topic produce demo", b"hello\n");
    until("the record is uploaded", || has_objects(&bucket, "topics"));
}

/// Broker 1 has the only replica and is also the first in line for the bucket's maintenance.
#[test]
fn a_topic_deleted_while_its_replicas_are_down_leaves_no_objects_and_its_name_can_be_reused() {
    let dir = tempfile::tempdir().unwrap();
    let (bucket, setting) = (dir.path(), format!("'remote.storage.url' = '{}'", url(dir.path())));
    let mut cluster = Cluster::start(
        2,
        &[
            &setting,
            "'log.remote.storage.enable' = true",
            "'log.remote.upload.interval.ms' = 100",
            "'remote.backup.interval.ms' = 100",
            "'remote.delete.delay.ms' = 200",
        ],
    );
    let cli = cluster.cli();
    cli.ok("cluster config set delete.topic.grace.ms 0");
    cli.ok("broker cordon 2");
    assert_eq!(create_replicated_topic(&mut cluster.conn(), "t", 1, 1, &[]).error_code, 0);
    cli.ok("broker uncordon 2");
    cli.ok_with("topic produce t", b"old\n");
    let old = folder_of(&mut cluster.conn(), "t");
    until("the first topic is uploaded", || has_objects(bucket, &old));
    cluster.stop(0);

    let mut conn = cluster.conn();
    assert_eq!(delete_topic(&mut conn, "t"), 0);
    assert_eq!(create_replicated_topic(&mut conn, "t", 1, 1, &[]).error_code, 0);
    append(&mut conn, "t", Batch::values(&["new"]).encode());
    let new = folder_of(&mut conn, "t");
    until("only the second topic has objects", || !has_objects(bucket, &old) && has_objects(bucket, &new));
    assert_eq!(read_from(&mut conn, "t", 0), ["new"]);
}
