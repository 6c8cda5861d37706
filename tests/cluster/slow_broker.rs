//! One of three combined nodes gets a slow disk while it leads a partition and the coordinators.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::json;
use thalweg_tests::calls::produce_request;
use thalweg_tests::{Batch, Conn, until};

use crate::recovery::nodes::Nodes;

#[test]
fn a_slow_node_gives_up_its_leads_and_isrs_without_loss_and_returns_when_it_is_needed() {
    let mut nodes = Nodes::with_data();
    let (mut first, switch) = restart_first_on_modelled_disk(&mut nodes);
    let mut writer = Writer::default();
    nodes.until("broker 1 leads", |nodes| {
        nodes.cli().run("partition transfer-leader t:0 --to 1");
        nodes.partition("t")["leader"] == 1
    });
    nodes.until("coordinator 1 leads", |nodes| nodes.cli().run("coordinator transfer 1").code == 0);

    fs::write(&switch, "").unwrap();
    writer.write_until(&nodes, "broker 1 is out of the ISR", || nodes.partition("t")["isr"] == json!([2, 3]));
    writer.write_until(&nodes, "another coordinator leads", || {
        let listed = nodes.json("coordinator list");
        listed["coordinators"].as_array().into_iter().flatten().any(|node| node["leader"] == true && node["id"] != 1)
    });
    writer
        .write_until(&nodes, "doctor names it", || nodes.cli().run("doctor").out.contains("broker 1 is slow: it took"));

    nodes.stop(3);
    writer.write_until(&nodes, "broker 1 is back in the ISR", || nodes.partition("t")["isr"] == json!([1, 2]));

    fs::remove_file(&switch).unwrap();
    writer.write_until(&nodes, "the mark is lifted", || nodes.log(1).contains("no longer marked as slow"));
    let last = writer.acknowledged.last().unwrap();
    until("the last record commits", || nodes.read("t").lines().any(|line| line == last));
    assert_eq!(Vec::from_iter(nodes.read("t").lines().skip(2)), writer.acknowledged);

    first.kill().unwrap();
    first.wait().unwrap();
}

/// Returns the process, and the file whose presence makes the disk slow.
fn restart_first_on_modelled_disk(nodes: &mut Nodes) -> (Child, PathBuf) {
    let (library, switch) = (nodes.path("disk.so"), nodes.path("ledger"));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/chaos/overloading/disk.c");
    assert!(Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(&library).status().unwrap().success());

    nodes.stop(1);
    let mut command = nodes.command(1);
    command.env("LD_PRELOAD", &library).env("DISK_LEDGER", &switch);
    command.env("DISK_SYNC_MS", "700").env("DISK_BYTES_PER_SECOND", "0");
    let log = File::create(nodes.path("1.log")).unwrap();
    let child = command.stdout(Stdio::null()).stderr(log).spawn().unwrap();
    nodes.await_isr("t", 3);
    (child, switch)
}

/// Writes with `acks=1` to whichever of brokers 1 and 2 leads.
#[derive(Default)]
struct Writer {
    acknowledged: Vec<String>,
}

impl Writer {
    fn write_until(&mut self, nodes: &Nodes, what: &str, is_done: impl Fn() -> bool) {
        let mut conns = [1, 2].map(|id| Conn::open(&nodes.kafka[&id]));
        until(what, || {
            for turn in 0..10 {
                let value = self.acknowledged.len().to_string();
                let request = produce_request(1, "t", &[(0, Some(Batch::values(&[value.as_str()]).encode()))]);
                if conns[turn % 2].call(8, &request).responses[0].partition_responses[0].error_code == 0 {
                    self.acknowledged.push(value);
                }
                std::thread::sleep(Duration::from_millis(50));
            }
            is_done()
        });
    }
}
