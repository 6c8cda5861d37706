//! One test for each procedure of docs/operate/tiering.md and docs/operate/replacing-a-bucket.md, with the page's commands, under load
//! and with retention at work.

mod live;

use std::fs;

use thalweg_tests::node::free_addr;
use thalweg_tests::page::Section;
use thalweg_tests::restore::await_restorable;
use thalweg_tests::{Cli, Node, until};

use self::live::{END, LOCAL_START, Live, START, TOPICS, UPLOADED_END};
use super::fixture::objects_below;

const TIERING: &str = "operate/tiering.md";
const REPLACING: &str = "operate/replacing-a-bucket.md";

#[test]
fn every_procedure_has_a_test() {
    let sections = [TIERING, REPLACING, "reference/tiering.md"].into_iter().flat_map(Section::all);
    let procedures = sections.filter(|section| section.has_steps);
    let tested = ["Setup", "Pausing and switching off", "A lost bucket", "Moving the bucket", "Undoing a restore"];
    assert_eq!(Vec::from_iter(procedures.map(|section| section.heading)), tested);
}

#[test]
fn setup() {
    let (mut page, mut live) = (Section::of(TIERING, "Setup"), Live::without_topics());
    page.set("'s3://archive/prod?region=eu-west-1'", live.url("bucket"));
    page.ok(&live, "set remote.storage.url");
    page.ok(&live, "topic create");
    live.cli.ok("topic create ledger");
    live.start_load();
    live.until_reached("ledger", END, 1);
    page.ok(&live, "log.remote.storage.enable");
    live.until_steady("bucket");
    assert!(page.ok(&live, "topic describe").out.to_lowercase().contains("bucket"));
    live.assert_keeps(0);

    let (user, addr, http) = (Cli::nowhere(), free_addr(), free_addr());
    let home = user.home().display();
    let dev = page.line("dev").replace("thalweg ", "").replace("./", &format!("{home}/"));
    let flags = format!("--data-dir {home}/data --listen {addr} --http {http} --schema-registry off");
    let _node = user.start(&format!("{dev} {flags}"));
    until("the claim of the bucket", || !objects_below(&user.home().join("bucket/owner")).is_empty());
    page.assert_all_ran();
}

#[test]
fn pausing_and_switching_off() {
    let (mut page, mut live) = (Section::of(TIERING, "Pausing and switching off"), Live::start());
    for_each_topic(&mut page, &live, "remote.log.copy.disable=true");
    // The upload that was under way may still be committed.
    let [orders_end, ledger_end] = TOPICS.map(|topic| live.offset(topic, END));
    live.until_reached("orders", START, orders_end + 1);
    assert!(live.offset("ledger", UPLOADED_END) <= ledger_end);
    assert!(live.cli.ok("topic consume ledger -n 1").out.starts_with("record 00000"));

    let uploaded_end = live.offset("ledger", UPLOADED_END);
    for_each_topic(&mut page, &live, "remote.storage.enable=false");
    until("the deletion of all records in the bucket", || {
        let mut objects = objects_below(&live.path("bucket/topics")).into_iter();
        objects.all(|object| !String::from_utf8_lossy(&fs::read(object).unwrap_or_default()).contains("record "))
    });
    live.assert_keeps(uploaded_end);
    page.assert_all_ran();
}

#[test]
fn moving_the_bucket() {
    let (mut page, mut live) = (Section::of(REPLACING, "Moving the bucket"), Live::start());
    page.set("URL", live.url("new"));
    live.copy_objects("bucket", "new");
    live.until_steady("bucket");
    for_each_topic(&mut page, &live, "remote.log.copy.disable=true");
    live.copy_objects("bucket", "new");
    live.until_reached("orders", START, live.offset("orders", START) + 1);
    page.ok(&live, "set remote.storage.url");
    for_each_topic(&mut page, &live, "remote.log.copy.disable=false");
    live.until_steady("new");
    fs::rename(live.path("bucket"), live.path("deleted")).unwrap();
    live.assert_keeps(0);
    live.cli.run_until("cluster health --strict", |ran| ran.code == 0);
    page.assert_all_ran();
}

#[test]
fn a_lost_bucket() {
    let (mut page, mut live) = (Section::of(REPLACING, "A lost bucket"), Live::start());
    // The records from here on are uploaded, and stay on disk until after the loss.
    live.cli.ok("topic alter ledger --set local.retention.bytes=-2");
    let on_disk = live.offset("ledger", END);
    live.until_reached("ledger", UPLOADED_END, on_disk + 20);
    fs::rename(live.path("bucket"), live.path("lost")).unwrap();
    live.cli.ok("topic alter ledger --set local.retention.bytes=0");

    fs::create_dir(live.path("new")).unwrap();
    page.set("URL", live.url("new"));
    page.ok(&live, "claim-bucket");
    page.ok(&live, "set remote.storage.url");
    live.until_steady("new");
    assert!(live.offset("ledger", LOCAL_START) > on_disk + 20);
    live.assert_keeps(on_disk);

    page.set("orders:0", "ledger:0");
    page.set("1000", on_disk.to_string());
    page.ok(&live, "topic trim");
    live.until_reached("ledger", START, on_disk);
    page.assert_all_ran();
}

#[test]
fn undoing_a_restore() {
    let (mut page, mut live) = (Section::of(REPLACING, "Undoing a restore"), Live::start());
    let (url, dir) = (live.url("bucket"), live.path("restored"));
    await_restorable(&live.cli, &url, &[]);
    Cli::nowhere().ok(&format!("cluster restore --from {url} --data-dir {} --broker-count 1 --yes", dir.display()));
    let mut restored = Node::try_start_in(&dir, &["log.remote.upload.interval.ms=200"]).unwrap();
    let other = Cli::at(restored.addr());
    other.ok_with("topic produce ledger", b"of the restored cluster\n");
    let is_foreign =
        |object| String::from_utf8_lossy(&fs::read(object).unwrap_or_default()).contains("of the restored");
    until("the restored cluster's upload", || objects_below(&live.path("bucket/topics")).into_iter().any(is_foreign));
    live.cli.run_until("cluster health", |ran| ran.out.contains("may not change the bucket"));

    restored.stop();
    let name = |object: &std::path::Path| object.file_name().unwrap().to_str().unwrap().to_owned();
    let owners = objects_below(&live.path("bucket/owner"));
    let highest = owners.iter().map(|owner| name(owner).parse::<u64>().unwrap()).max().unwrap();
    for object in objects_below(&live.path("bucket/topics")) {
        if name(&object).starts_with(&format!("{highest:016x}")) {
            fs::remove_file(object).unwrap();
        }
    }
    live.cluster.kill_coordinator(0);
    page.set("FILE", live.coordinator_config().display().to_string());
    page.ok(&live, "coordinator recover");
    live.cluster.restart_coordinator(0);
    live.until_steady("bucket");
    live.assert_keeps(0);
    live.cli.run_until("cluster health --strict", |ran| ran.code == 0);
    page.assert_all_ran();
}

fn for_each_topic(page: &mut Section, live: &Live, words: &str) {
    for topic in TOPICS {
        page.set("orders", topic);
        page.ok(live, words);
    }
}
