//! The manual's routine procedures log no warning, and faults do. `releases` has the upgrade.

use std::thread::sleep;
use std::time::Duration;

use thalweg_tests::log::{PATIENT_SETTINGS, warnings, warnings_during_change};
use thalweg_tests::node::http_get;

use crate::recovery::nodes::{Nodes, Shape};

/// How many bytes of each node's log were read.
#[derive(Default)]
struct Positions([usize; 4]);

impl Positions {
    /// The whole lines that the nodes have logged since the last call.
    fn read_on(&mut self, nodes: &Nodes) -> String {
        let mut news = String::new();
        for (id, position) in (1..).zip(&mut self.0) {
            let log = nodes.log(id);
            let end = log.rfind('\n').map_or(0, |last| last + 1);
            news += &log[std::mem::replace(position, end)..end];
        }
        news
    }
}

/// Waits for health, writes a record, and returns what was logged meanwhile.
fn settle(nodes: &mut Nodes, positions: &mut Positions) -> String {
    let cli = nodes.cli();
    nodes.until("health", |_| cli.run("cluster health --strict").code == 0);
    cli.ok_with("topic produce t", b"c\n");
    positions.read_on(nodes)
}

/// Method: a rolling restart, a new broker, a plan, and the removal of that broker and of a node with both roles.
fn routine_procedures_log_no_warning(shape: Shape) {
    let (mut nodes, mut positions) =
        (Nodes::with_settings(shape, "t", PATIENT_SETTINGS.to_vec()), Positions::default());
    let cli = nodes.cli();
    cli.ok("topic create spread -p 8 -r 2");
    let _reader = cli.start("topic consume t -G reader");
    // A founder that starts late is rightly missed.
    settle(&mut nodes, &mut positions);
    let (mut changes, mut absence) = (String::new(), String::new());

    for id in 1..=3 {
        nodes.until("a safe restart", |_| cli.run(&format!("broker safe-to-restart {id}")).code == 0);
        if id == 1 {
            nodes.until("the lead", |_| cli.run("coordinator transfer 1").err.contains("coordinator 1 leads"));
        }
        nodes.stop(id);
        if id == 1 {
            cli.ok_with("topic produce t", b"c\n");
            cli.run_until("topic create meanwhile -r 2 --if-not-exists", |ran| ran.code == 0);
            changes += &positions.read_on(&nodes);
            // Longer than any grace but that of a planned stop.
            sleep(Duration::from_secs(12));
            absence = positions.read_on(&nodes);
        }
        nodes.start(id);
        changes += &settle(&mut nodes, &mut positions);
    }

    nodes.start(4);
    nodes.until("broker 4", |nodes| nodes.json("broker list")[3]["state"] == "active");
    let plan = nodes.path("plan.json").display().to_string();
    nodes.until("a plan", |_| cli.run(&format!("rebalance plan --out {plan}")).code == 0);
    cli.ok(&format!("rebalance apply {plan}"));
    assert_ne!(nodes.json("broker list")[3]["replicas"], 0);
    changes += &settle(&mut nodes, &mut positions);

    cli.ok("node remove 4 --yes");
    nodes.await_removal(4);
    changes += &settle(&mut nodes, &mut positions);

    cli.ok("partition move t --to 2,3");
    cli.ok("node remove 1 --yes");
    nodes.await_removal(1);
    cli.ok_with("topic produce t", b"c\n");
    changes += &positions.read_on(&nodes);
    assert_eq!([warnings_during_change(&changes), warnings(&absence)].concat(), [""; 0]);
}

#[test]
fn routine_procedures_log_no_warning_on_a_secured_cluster() {
    routine_procedures_log_no_warning(Shape::Secured);
}

#[test]
fn routine_procedures_log_no_warning_on_a_static_cluster() {
    routine_procedures_log_no_warning(Shape::Static);
}

/// Goal: a planned stop does not excuse the next crash, and a lasting cause has an end.
#[test]
fn a_crash_after_a_restart_is_a_warning() {
    let mut nodes = Nodes::with_data();
    let cli = nodes.cli();
    nodes.stop(3);
    nodes.start(3);
    nodes.await_isr("t", 3);
    nodes.until("the lead", |_| cli.run("coordinator transfer 1").err.contains("coordinator 1 leads"));
    let known_bytes = [1, 2].map(|id| nodes.log(id).len());
    let news = |nodes: &Nodes| nodes.log(1)[known_bytes[0]..].to_owned() + &nodes.log(2)[known_bytes[1]..];

    nodes.kill(3);
    for text in ["fencing a broker", "another coordinator does not answer"] {
        nodes.until(text, |nodes| warnings(&news(nodes)).iter().any(|line| line.contains(text)));
    }
    nodes.start(3);
    nodes.until("the end", |nodes| news(nodes).contains("answers again coordinator=3"));
}

/// Goal: a container's restart policy finds no exit to act on.
#[test]
fn a_removed_node_of_the_image_waits_to_be_stopped() {
    let mut nodes = Nodes::with_data();
    let cli = nodes.cli();
    nodes.variables = vec![("THALWEG_IMAGE_ROOT", "/none")];
    nodes.start(4);
    nodes.until("broker 4", |nodes| nodes.json("broker list")[3].is_object());
    cli.ok("node remove 4 --yes");
    let config = std::fs::read_to_string(nodes.config(4)).unwrap();
    let (http, _) = config.split_once("http.listen = '").unwrap().1.split_once('\'').unwrap();

    for start_count in 1..=2 {
        nodes.until("the wait", |nodes| nodes.log(4).matches("waits to be stopped").count() == start_count);
        assert!(http_get(http, "/health/ready").contains("was removed"));
        nodes.stop(4);
        nodes.start(4);
    }
    assert!(warnings(&nodes.log(4)).iter().any(|line| line.contains("does not start with its data")));
}
