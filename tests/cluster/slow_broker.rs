//! One of three combined nodes gets a slow disk.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use thalweg_tests::calls::produce_request;
use thalweg_tests::node::binary;
use thalweg_tests::{Batch, Conn, tethered, until};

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

/// Goal: the manual's loop ends. Method: a producer never pauses, so the slow broker always lacks a committed record.
#[test]
fn a_rolling_restart_beside_an_excluded_broker_ends_and_loses_nothing() {
    let mut nodes = Nodes::with_data();
    nodes.cli().ok("topic alter t --set min.insync.replicas=2");
    let (mut first, switch) = restart_first_on_modelled_disk(&mut nodes);

    let mut command = tethered(binary());
    command.args(["topic", "produce", "t", "-b", &Vec::from_iter(nodes.kafka.values().take(3).cloned()).join(",")]);
    let mut producer = command.stdin(Stdio::piped()).spawn().unwrap();
    let (mut input, (stop, stopped)) = (producer.stdin.take().unwrap(), mpsc::channel::<()>());
    let feeder = std::thread::spawn(move || {
        let is_due = |_: &usize| stopped.recv_timeout(Duration::from_millis(30)) == Err(RecvTimeoutError::Timeout);
        (0..).take_while(is_due).inspect(|number| writeln!(input, "{number}").unwrap()).count()
    });

    fs::write(&switch, "").unwrap();
    nodes.until("broker 1 is out of the ISR", |nodes| nodes.partition("t")["isr"] == json!([2, 3]));
    let await_turn = |nodes: &mut Nodes, id| {
        let ask = format!("broker safe-to-restart {id}");
        nodes.until(&format!("broker {id} may restart"), |nodes| nodes.cli().run(&ask).code == 0);
    };
    for id in [2, 3] {
        await_turn(&mut nodes, id);
        nodes.stop(id);
        nodes.start(id);
    }

    await_turn(&mut nodes, 1);
    kill_process(Pid::from_child(&first), Signal::TERM).unwrap();
    first.wait().unwrap();
    first = start_first_on_modelled_disk(&nodes, &switch);
    await_turn(&mut nodes, 2);

    drop(stop);
    let written = Vec::from_iter((0..feeder.join().unwrap()).map(|number| number.to_string()));
    assert!(producer.wait().unwrap().success());
    assert_eq!(Vec::from_iter(nodes.read("t").lines().skip(2)), written);
    first.kill().unwrap();
    first.wait().unwrap();
}

/// Returns the process, and the file whose presence makes the disk slow.
fn restart_first_on_modelled_disk(nodes: &mut Nodes) -> (Child, PathBuf) {
    let (library, switch) = (nodes.path("disk.so"), nodes.path("ledger"));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/chaos/parts/overload/disk.c");
    assert!(Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(&library).status().unwrap().success());

    nodes.stop(1);
    let child = start_first_on_modelled_disk(nodes, &switch);
    nodes.await_isr("t", 3);
    (child, switch)
}

fn start_first_on_modelled_disk(nodes: &Nodes, switch: &Path) -> Child {
    let mut command = nodes.command(1);
    command.env("LD_PRELOAD", nodes.path("disk.so")).env("DISK_LEDGER", switch);
    command.env("DISK_SYNC_MS", "700").env("DISK_BYTES_PER_SECOND", "0");
    let log = File::create(nodes.path("1.log")).unwrap();
    command.stdout(Stdio::null()).stderr(log).spawn().unwrap()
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
