//! Partitions are moved between brokers as processes, while an unmodified client writes and nodes are killed.

use std::io::{BufRead, BufReader, read_to_string};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use thalweg_client::{Client, ClientConfig};
use thalweg_tests::batch::Batch;
use thalweg_tests::calls::{create_replicated_topic, produce_at, produce_request};
use thalweg_tests::cli::Cli;
use thalweg_tests::relay::Relay;
use thalweg_tests::{Cluster, Conn, Numbers, unique, until, until_value};

/// Partition 0 as `thalweg partition list` shows it.
fn listed(cli: &Cli, topic: &str) -> Value {
    cli.json(&format!("partition list {topic}"))[0].clone()
}

fn ids(value: &Value) -> Vec<i64> {
    value.as_array().expect("a list").iter().map(|id| id.as_i64().expect("a number")).collect()
}

/// Goal: a move ends by itself, and nothing is lost, whichever node dies in the middle of it. Method: the broker that
/// the partition goes to is dead when the move begins, so that the coordinator's leader and the partition's leader,
/// which is to lose its replica, are certainly killed in the middle; compare what a client wrote with what is there and
/// with every replica's bytes.
#[test]
fn a_move_ends_by_itself_when_both_leaders_and_the_target_die_in_the_middle() {
    let properties = ["broker.heartbeat.interval.ms = 300"];
    let mut cluster = Cluster::start_with(3, 4, &properties);
    let cli = cluster.cli();
    let topic = unique("t");
    let created = create_replicated_topic(&mut cluster.conn(), &topic, 1, 3, &[("min.insync.replicas", "2")]);
    assert_eq!(created.error_code, 0, "{:?}", created.error_message);
    cluster.until_in_sync(&topic, 3);
    let Some(mut numbers) = Numbers::start(&cluster.addrs(), &topic) else { return };
    numbers.write_some();

    let origin = ids(&listed(&cli, &topic)["replicas"]);
    let newcomer = (1..=4).find(|id| !origin.contains(id)).expect("one of four holds nothing");
    let (gone, target) = (origin[0], vec![newcomer, origin[1], origin[2]]);
    let position = |id: i64| usize::try_from(id - 1).expect("ids start at 1");
    cluster.kill(position(newcomer));
    let to: Vec<String> = target.iter().map(ToString::to_string).collect();
    cli.ok(&format!("partition move {topic}:0 --to {} --no-wait", to.join(",")));
    numbers.write_some();
    let moving = listed(&cli, &topic);
    assert_eq!((ids(&moving["adding"]), ids(&moving["removing"])), (vec![newcomer], vec![gone]));

    let coordinator = cluster.kill_leading_coordinator();
    cluster.kill(position(gone));
    numbers.write_some();
    cluster.restart(position(newcomer));
    until("the move's end", || {
        let now = listed(&cli, &topic);
        ids(&now["replicas"]) == target && ids(&now["isr"]).len() == 3 && ids(&now["adding"]).is_empty()
    });
    numbers.write_some();
    cluster.restart_coordinator(coordinator);
    assert!(cluster.has_log(position(gone), &topic), "it was dead when its replica was moved away");
    cluster.restart(position(gone));
    until("the end of what was moved away", || !cluster.has_log(position(gone), &topic));

    // Back, with all brokers alive: what was deleted is copied anew.
    let to: Vec<String> = origin.iter().map(ToString::to_string).collect();
    cli.ok(&format!("partition move {topic}:0 --to {}", to.join(",")));
    cli.ok(&format!("partition transfer-leader {topic}:0"));
    assert_eq!(listed(&cli, &topic)["leader"], gone);
    until("the end of the newcomer's log", || !cluster.has_log(position(newcomer), &topic));
    numbers.finish();
    for broker in 0..4 {
        assert_eq!(cluster.stop(broker), Some(0));
    }
    let first = cluster.segment(position(origin[0]), &topic);
    assert!(!first.is_empty());
    assert!(origin.iter().all(|id| cluster.segment(position(*id), &topic) == first), "the replicas differ");
}

/// Goal: a refusal after a change of leader names the new leader at once, since clients wait before they ask again.
/// Method: write without a pause while the lead goes to the other broker; look at what the first refusal names.
#[test]
fn a_refusal_names_the_broker_that_leads_now() {
    let cluster = Cluster::start(2, &[]);
    let cli = cluster.cli();
    cli.ok("topic create t -r 2 -c min.insync.replicas=2");
    cluster.until_in_sync("t", 2);
    let leader = cluster.until_led("t");
    let next = 2 - leader;
    let mut conn = Conn::open(cluster.addrs().split(',').nth(leader).expect("its address"));
    let mut answers = std::iter::repeat_with(move || produce_at(&mut conn, 10, "t", Batch::values(&["v"]).encode()));
    // It may not have heard of the topic yet.
    answers.find(|answer| answer.error_code == 0).expect("there is no end");
    let writer = std::thread::spawn(move || answers.find(|answer| answer.error_code != 0).expect("there is no end"));
    cli.ok(&format!("partition transfer-leader t:0 --to {next}"));
    let refused = writer.join().expect("the writer has no errors of its own");
    assert_eq!((refused.error_code, refused.current_leader.leader_id.0), (6, i32::try_from(next).expect("1 or 2")));
}

/// Goal: what cannot be is refused with the reason, and changes nothing.
#[test]
fn impossible_moves_are_refused_with_the_reason() {
    let cluster = Cluster::start(2, &[]);
    let cli = cluster.cli();
    cli.ok("topic create t -r 2 -c min.insync.replicas=2");
    cluster.until_in_sync("t", 2);
    let before = listed(&cli, "t");
    for (line, reason) in [
        ("partition move t:0 --to 1,7", "broker 7 is not registered"),
        ("partition move t:0 --to 1,1", "more than once"),
        ("partition move t --cancel", "is being moved"),
        ("partition transfer-leader t:0 --to 9", "not in sync"),
        ("partition move t:4 --to 1,2", "partitions 0 to 0"),
    ] {
        let ran = cli.run(line);
        assert_ne!(ran.code, 0, "{line}");
        assert_eq!(ran.err.matches(reason).count(), 1, "{line}: {}", ran.err);
    }
    assert_eq!(listed(&cli, "t"), before);
}

/// Goal: a wrongly edited plan is refused as a whole, with the reason, and so is what would leave no broker. Method:
/// each plan is one that could be carried out but for one field.
#[test]
fn plans_edited_into_nonsense_and_the_last_brokers_end_are_refused_with_the_reason() {
    let cluster = Cluster::start(3, &[]);
    let cli = cluster.cli();
    cli.ok("topic create t -r 2 -c min.insync.replicas=2");
    cluster.until_in_sync("t", 2);
    let before = listed(&cli, "t");
    let free = (1..=3).find(|id| !ids(&before["replicas"]).contains(id)).expect("one of three holds nothing");
    let kept = ids(&before["replicas"])[0];
    let planned = cli.json(&format!("rebalance plan --grow-to 3 --out {}", cli.home().join("whole.json").display()));
    let with = |field: &str, value: Value| {
        let mut plan = planned.clone();
        let whole = field != "to" && field != "partition" && field != "topic" && field != "bytes";
        let place = if whole { &mut plan } else { &mut plan["steps"][0] };
        place[field] = value;
        plan
    };
    let step = planned["steps"][0].clone();
    assert_eq!(ids(&step["to"]).len(), 3, "{planned}");
    let file = cli.home().join("edited.json");
    let apply = |plan: &str| {
        std::fs::write(&file, plan).expect("written");
        cli.run(&format!("rebalance apply {}", file.display()))
    };
    for (plan, code, reason) in [
        (with("to", json!([kept, 9])), 1, "broker 9, which it is to go to, is not alive"),
        (with("to", json!([kept, -1])), 1, "broker -1, which it is to go to, is not alive"),
        (with("to", json!([kept, kept])), 1, "more than once"),
        (with("to", json!([])), 1, "at least one replica"),
        (with("partition", json!(7)), 1, "has no such partition"),
        (with("topic", json!("u")), 1, "make a new plan"),
        (with("bytes", json!(-1)), 2, "is not a valid plan"),
        (with("steps", json!([step, step])), 1, "named more than once"),
        (with("version", json!(9)), 2, "thalweg rebalance plan"),
        (with("cluster_id", json!("other")), 2, "select that cluster with -b"),
        (with("throttle", json!(1)), 2, "unknown field"),
    ] {
        let ran = apply(&plan.to_string());
        assert!(ran.code == code && ran.err.contains(reason), "{plan}: {ran:?}");
    }
    assert_eq!(apply(&planned.to_string()[1..]).code, 2, "half a file");

    cli.ok(&format!("broker cordon {free}"));
    for line in [format!("partition move t:0 --to {kept},{free}"), format!("rebalance apply {}", file.display())] {
        std::fs::write(&file, planned.to_string()).expect("written");
        let ran = cli.run(&line);
        assert!(ran.code == 1 && ran.err.contains(&format!("`thalweg broker uncordon {free} -b ")), "{line}: {ran:?}");
    }
    let others: Vec<i64> = (1..=3).filter(|id| *id != free).collect();
    assert_eq!(cli.run(&format!("broker drain {}", others[0])).code, 1, "nobody can take what it has");
    let last = cli.run(&format!("broker drain {}", others[1]));
    assert!(last.code == 1 && last.err.contains("the last that takes replicas"), "{last:?}");
    assert_eq!(listed(&cli, "t"), before, "none of that has changed anything");
}

/// Partitions of these topics with a replica on each broker, by its id.
fn shares(cli: &Cli, topics: &str) -> std::collections::BTreeMap<i64, usize> {
    let listed = cli.json(&format!("partition list {topics}"));
    let mut shares: std::collections::BTreeMap<i64, usize> = (1..=5).map(|id| (id, 0)).collect();
    for partition in listed.as_array().expect("a list") {
        ids(&partition["replicas"]).into_iter().for_each(|id| *shares.entry(id).or_default() += 1);
    }
    shares
}

/// Goal: 3 brokers to 5 and back to 3 while a client writes, by `rebalance` and `drain` alone, and a plan ends by itself when the
/// coordinators' leader and a broker die in the middle of it. Method: brokers 4 and 5 are cordoned until the topics are there; 5 is
/// paused when the plan begins and then killed, so that both certainly die before its end.
#[test]
fn a_cluster_grows_and_shrinks_by_plans_that_end_by_themselves() {
    let properties = ["broker.heartbeat.interval.ms = 300"];
    let mut cluster = Cluster::start_with(3, 5, &properties);
    let cli = cluster.cli();
    cli.ok("broker cordon 4");
    cli.ok("broker cordon 5");
    let (topic, other) = (unique("t"), unique("u"));
    for name in [&topic, &other] {
        cli.ok(&format!("topic create {name} -p 5 -r 3 -c min.insync.replicas=2"));
    }
    cluster.until_in_sync(&topic, 3);
    let topics = format!("{topic} {other}");
    assert_eq!(shares(&cli, &topics), (1..=5).map(|id| (id, if id <= 3 { 10 } else { 0 })).collect());
    let Some(mut numbers) = Numbers::start(&cluster.addrs(), &topic) else { return };
    numbers.write_some();

    let file = cli.home().join("plan.json");
    let file = file.to_str().expect("a path");
    cli.ok("broker uncordon 4");
    cli.ok("broker uncordon 5");
    let planned = cli.ok(&format!("rebalance plan --out {file}"));
    for said in ["brokers hold unequally many replicas", "10 -> 6", "min-ISR risk: none", "rebalance apply"] {
        assert!(planned.out.contains(said), "{said}: {}", planned.out);
    }
    // The world changes under it.
    let text = std::fs::read_to_string(file).expect("the plan");
    let plan: Value = serde_json::from_str(&text).expect("JSON");
    let step = &plan["steps"][0];
    let turned: Vec<String> = ids(&step["from"]).iter().rev().map(ToString::to_string).collect();
    let named = format!("{}:{}", step["topic"].as_str().expect("a name"), step["partition"]);
    cli.ok(&format!("partition move {named} --to {}", turned.join(",")));
    let changed = cli.run(&format!("rebalance apply {file}"));
    assert!(changed.code == 1 && changed.err.contains("make a new plan"), "{changed:?}");
    std::fs::write(file, "{\"version\": 1, \"steps\": 7}").expect("written");
    assert_eq!(cli.run(&format!("rebalance apply {file}")).code, 2, "edited into nonsense");

    cli.ok(&format!("rebalance plan --out {file}"));
    cluster.pause(4);
    cli.ok(&format!("rebalance apply {file} --no-wait"));
    cluster.kill(4);
    let twice = cli.run(&format!("rebalance apply {file}"));
    assert!(twice.code == 1 && twice.err.contains("is under way"), "two plans at once: {twice:?}");
    let coordinator = cluster.kill_leading_coordinator();
    numbers.write_some();
    assert_ne!(cli.json("rebalance status")["plan"], Value::Null, "5 is dead, so it cannot have ended");
    cluster.restart(4);
    until("the plan's end", || cli.json("rebalance status")["plan"] == Value::Null);
    cluster.restart_coordinator(coordinator);
    assert_eq!(shares(&cli, &topics), (1..=5).map(|id| (id, 6)).collect(), "as planned");
    let again = cli.ok(&format!("rebalance plan --out {file} --goals racks,replicas,leaders"));
    assert!(again.err.contains("nothing to move"), "{again:?}");
    numbers.write_some();

    for id in [4, 5] {
        let drained = cli.ok(&format!("broker drain {id}"));
        assert!(drained.err.contains("holds no replicas"), "{drained:?}");
    }
    assert_eq!(shares(&cli, &topics), (1..=5).map(|id| (id, if id <= 3 { 10 } else { 0 })).collect());
    let stuck = cli.run("broker drain 3");
    assert!(
        stuck.code == 1 && stuck.err.contains("cannot leave broker 3") && stuck.err.contains("is not empty"),
        "{stuck:?}"
    );
    assert_eq!(stuck.err.matches("cannot leave").count(), 1, "{stuck:?}");
    let states = cli.json("broker list").as_array().unwrap().iter().map(|one| one["state"].clone()).collect::<Vec<_>>();
    assert_eq!(states, ["active", "active", "drain-blocked", "drained", "drained"]);
    cli.ok("broker undrain 3");
    assert!(cli.run("broker remove 5").err.contains("stop it first"));
    assert_eq!(cluster.stop(4), Some(0));
    cli.ok("broker remove 5");
    assert_eq!(cli.run("broker drain 5").code, 3, "it is forgotten");
    numbers.finish();
}

/// Goal: with `rebalance.auto`, a broker that stays down loses its replicas and gets a share again when it returns, and both
/// causes are on record.
#[test]
fn replicas_follow_a_broker_that_stays_down_and_returns() {
    let properties = ["broker.heartbeat.interval.ms = 300"];
    let mut cluster = Cluster::start_with(1, 3, &properties);
    let cli = cluster.cli();
    let topic = unique("t");
    assert_eq!(create_replicated_topic(&mut cluster.conn(), &topic, 6, 2, &[]).error_code, 0);
    cli.ok("cluster config set rebalance.auto.delay.ms 1000");
    cli.ok("cluster config set rebalance.auto.disk.percent 100");
    cli.ok("cluster config set rebalance.auto true");
    let held_by_third = || {
        let partitions = cli.json(&format!("partition list {topic}"));
        let partitions = partitions.as_array().expect("a list").iter();
        partitions.filter(|partition| ids(&partition["replicas"]).contains(&3)).count()
    };
    assert_eq!(held_by_third(), 4);
    cluster.kill(2);
    until("the repair", || held_by_third() == 0);
    cluster.restart(2);
    until("the balance", || held_by_third() == 4);
    let history = cli.json("rebalance history");
    assert_eq!(history[0]["cause"], "broker 3 has been down for more than 1 s");
    assert!(cli.ok("rebalance history").out.contains("broker 3 has 0 replicas, and the mean is 4"), "{history}");
}

/// Goal: leaders that carry unequal traffic even out by themselves, and nothing is copied. Method: broker 1 leads the three
/// partitions that are written to, of nine on three brokers.
#[test]
fn leaders_with_skewed_traffic_even_out() {
    let cluster = Cluster::start(3, &[]);
    let cli = cluster.cli();
    cli.ok("topic create t -p 9 -r 3");
    let leaders =
        || Vec::from_iter(cli.json("partition list t").as_array().unwrap().iter().map(|one| one["leader"].as_i64()));
    let before = until_value("the leaders", leaders, |leaders| leaders.iter().all(Option::is_some));
    let hot = Vec::from_iter((0..9).filter(|index| before[*index] == Some(1)));
    assert_eq!(hot.len(), 3);
    let (mut conn, records) = (cluster.conn(), Batch::values(&[&"x".repeat(100_000)]).encode());
    let mut write = || {
        let partitions = Vec::from_iter(hot.iter().map(|index| (*index as i32, Some(records.clone()))));
        conn.call(9, &produce_request(1, "t", &partitions));
    };

    let plan = || {
        write();
        cli.ok("rebalance plan --out /dev/null").out
    };
    let shown = until_value("a plan for the traffic", plan, |shown| shown.contains("brokers carry unequal traffic"));
    assert!(shown.contains("0 replicas are copied") && shown.contains("0 B/s -> "), "{shown}");

    cli.ok("cluster config set rebalance.auto.delay.ms 1000");
    cli.ok("cluster config set rebalance.auto.disk.percent 100");
    cli.ok("cluster config set rebalance.auto.traffic true");
    cli.ok("cluster config set rebalance.auto true");
    let hot_leaders = || {
        write();
        let now = leaders();
        std::collections::BTreeSet::from_iter(hot.iter().filter_map(|index| now[*index]))
    };
    until_value("a hot partition on each broker", hot_leaders, |leaders| leaders.len() == 3);
    let history = cli.json("rebalance history");
    assert!(
        history[0]["cause"].as_str().unwrap().starts_with("broker 1 sends") && history[0]["bytes"] == 0,
        "{history}"
    );
}

#[test]
fn a_plan_that_cannot_be_saved_names_the_way_out() {
    let cluster = Cluster::start(1, &[]);
    let ran = cluster.cli().run("rebalance plan --out /proc/plan.json");
    assert!(ran.code == 1 && ran.err.contains("plan --out - -b ") && ran.err.contains("apply - -b "), "{ran:?}");
}

#[test]
fn the_output_of_kafkas_reassignment_tool_is_applied() {
    let cluster = Cluster::start(3, &[]);
    let cli = cluster.cli();
    cli.ok("topic create t -r 1");
    let before = ids(&listed(&cli, "t")["replicas"]);
    let after: Vec<i64> = (1..=3).rev().filter(|id| *id != before[0]).collect();
    let document = |replicas: &[i64]| {
        let log_dirs = vec!["any"; replicas.len()];
        json!({"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": replicas, "log_dirs": log_dirs}]})
    };
    let (current, proposed) = (document(&before), document(&after));
    let output = format!(
        "Current partition replica assignment\n{current}\n\nProposed partition reassignment configuration\n{proposed}\n"
    );
    cli.ok_with("rebalance apply -", output.as_bytes());
    assert_eq!(ids(&listed(&cli, "t")["replicas"]), after);
    assert!(cli.ok_with("rebalance apply -", output.as_bytes()).err.contains("moves nothing"));
}

/// Topic `t` lies on broker 1. A move to broker 2 is accepted, and waits until the relay's hold ends.
fn cluster_with_late_target() -> (Cluster, Relay, Cli) {
    let mut cluster = Cluster::start(2, &["broker.session.timeout.ms = 600000"]);
    let relay = cluster.relay_coordinator(1);
    let cli = Cli::at(cluster.addrs().split(',').next().unwrap());
    cli.ok("topic create t -p 1 -r 1");
    cli.ok("partition move t:0 --to 2");
    cli.ok("partition move t:0 --to 1");
    until("the end of the second log", || !cluster.has_log(1, "t"));
    (cluster, relay, cli)
}

#[test]
fn a_watch_of_a_running_plan_ends_with_its_moves_done() {
    let (_cluster, relay, cli) = cluster_with_late_target();
    let held = relay.hold();
    let plan = json!({"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [2]}]});
    cli.ok_with("rebalance apply - --no-wait", plan.to_string().as_bytes());
    until("the plan", || cli.json("rebalance status")["plan"] != Value::Null);

    let mut watch = cli.command("rebalance status --watch").spawn().unwrap();
    let (mut said, mut first) = (BufReader::new(watch.stderr.take().unwrap()), String::new());
    said.read_line(&mut first).unwrap();
    drop(held);

    let (rest, status) = (read_to_string(said).unwrap(), watch.wait().unwrap());
    assert!(first.contains("0 of 1 moves done"), "{first}");
    assert!(status.success() && rest.contains("1 of 1 moves done"), "{rest}");
}

#[test]
fn a_wait_for_a_move_fails_if_the_move_is_cancelled() {
    let (_cluster, relay, cli) = cluster_with_late_target();
    let _held = relay.hold();
    let waiting = cli.start("partition move t:0 --to 2");
    until("the move", || ids(&listed(&cli, "t")["adding"]) == [2]);
    cli.ok("partition move t:0 --cancel");

    let ran = waiting.end();
    assert!(ran.code == 1 && ran.err.contains("not made") && !ran.err.contains("finished"), "{ran:?}");
}

/// Method: `early` is deleted before the plan starts, and `t` is created again while it moves.
#[test]
fn a_plan_skips_deleted_topics_and_names_the_moves_that_were_not_made() {
    let (_cluster, relay, cli) = cluster_with_late_target();
    cli.ok("broker cordon 2");
    cli.ok("topic create early kept -p 1 -r 1");
    cli.ok("broker uncordon 2");
    let file = cli.home().join("plan.json");
    let plan = format!("rebalance plan --goals racks --grow-to 2 --out {}", file.display());
    let apply = format!("rebalance apply {}", file.display());
    cli.ok(&plan);
    cli.ok("topic delete early --yes");

    let held = relay.hold();
    let cancelled = cli.start(&apply);
    until("the move", || ids(&listed(&cli, "t")["adding"]) == [2]);
    cli.ok("rebalance cancel");
    let ran = cancelled.end();
    assert!(ran.code == 1 && ran.err.contains("2 move(s) not made: kept-0, t-0;"), "{ran:?}");

    let applying = cli.start(&apply);
    until("the move", || ids(&listed(&cli, "t")["adding"]) == [2]);
    cli.ok("topic delete t --yes");
    cli.ok("topic create t -p 1 -r 1");
    drop(held);
    let ran = applying.end();
    assert!(ran.code == 0 && ran.err.contains("topics: early\n") && ran.err.contains("topics: t\n"), "{ran:?}");
    assert_eq!(ids(&listed(&cli, "kept")["replicas"]), [1, 2]);
}

#[test]
fn a_wait_for_a_move_succeeds_if_the_topic_is_deleted() {
    let (_cluster, relay, cli) = cluster_with_late_target();
    let _held = relay.hold();
    let waiting = cli.start("partition move t:0 --to 2");
    until("the move", || ids(&listed(&cli, "t")["adding"]) == [2]);
    cli.ok("topic delete t --yes");

    let ran = waiting.end();
    assert!(ran.code == 0 && ran.err.contains("t-0 was deleted"), "{ran:?}");
}

/// Method: topic `u` is in place already, so its line shows that the wait has begun.
#[test]
fn a_wait_for_a_move_outlasts_a_restart_of_all_brokers() {
    let (mut cluster, relay, cli) = cluster_with_late_target();
    cli.ok("topic create u -p 1 -r 1");
    cli.ok("partition move u --to 2");
    let held = relay.hold();
    let mut moving = cli.command("partition move t u --to 2").spawn().unwrap();
    let mut said = BufReader::new(moving.stderr.take().unwrap()).lines();
    assert!(said.any(|line| line.unwrap().contains("u-0 has finished")));

    (0..2).for_each(|broker| cluster.kill(broker));
    let has_told = said.any(|line| line.unwrap().contains("still waiting"));
    drop(held);
    (0..2).for_each(|broker| cluster.restart(broker));

    assert_eq!((moving.wait().unwrap().code(), has_told), (Some(0), true));
    until("the move's end", || ids(&listed(&cli, "t")["replicas"]) == [2]);
}

#[test]
fn a_drain_succeeds_if_its_last_topic_is_deleted() {
    let (_cluster, relay, cli) = cluster_with_late_target();
    let _held = relay.hold();
    let draining = cli.start("broker drain 1");
    until("the move", || ids(&listed(&cli, "t")["adding"]) == [2]);
    let cancelled = cli.ok("partition move t:0 --cancel --no-wait");
    cli.ok("topic delete t --yes");

    let ran = draining.end();
    assert!(ran.code == 0 && ran.err.contains("holds no replicas"), "{ran:?}");
    assert!(cancelled.err.contains("thalweg rebalance cancel"), "{cancelled:?}");
}

/// Method: both commands are stopped while the move ends and the coordinator dies. The drain finds the move already running.
#[test]
fn waits_for_a_move_outlast_an_outage_of_the_coordinators_at_its_end() {
    let (mut cluster, relay, cli) = cluster_with_late_target();
    let held = relay.hold();
    let mut moving = cli.command("partition move t:0 --to 2").spawn().unwrap();
    until("the move", || ids(&listed(&cli, "t")["adding"]) == [2]);
    let mut draining = cli.command("broker drain 1").spawn().unwrap();
    let mut said = [&mut moving, &mut draining].map(|child| BufReader::new(child.stderr.take().unwrap()).lines());
    assert!(said[1].any(|line| line.unwrap().contains("is draining")));

    let pids = [&moving, &draining].map(Pid::from_child);
    let signal = |signal| pids.iter().for_each(|pid| kill_process(*pid, signal).unwrap());
    signal(Signal::STOP);
    drop(held);
    until("the move's end", || ids(&listed(&cli, "t")["replicas"]) == [2]);
    cluster.kill_coordinator(0);
    signal(Signal::CONT);

    let has_told = said.each_mut().map(|lines| lines.any(|line| line.unwrap().contains("cannot confirm")));
    cluster.restart_coordinator(0);
    assert_eq!([moving.wait().unwrap().code(), draining.wait().unwrap().code()], [Some(0); 2]);
    assert_eq!(has_told, [true; 2]);
}

/// Method: broker 2 hears of the change later than a plain read would wait.
#[test]
fn a_late_broker_confirms_a_placement_only_with_the_latest_changes() {
    let (cluster, relay, cli) = cluster_with_late_target();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let config = ClientConfig::new(cluster.addrs().split(',').nth(1).unwrap());
    let late = runtime.block_on(Client::connect(config)).unwrap().admin();

    let held = relay.hold();
    cli.ok("broker cordon 1");
    assert!(!runtime.block_on(late.placement()).unwrap().brokers[0].is_cordoned);
    let confirmed = runtime.spawn(async move { thalweg_calls::confirmed_placement(&late, |_| true).await });
    std::thread::sleep(Duration::from_millis(1500));
    drop(held);

    assert!(runtime.block_on(confirmed).unwrap().unwrap().brokers[0].is_cordoned);
}

/// Goal: a command that starts before the cluster has noticed a failure succeeds. Method: run each command once, right after the
/// failure. The hung leader would lose the answer to a change, and an addition of partitions fails if it is applied twice.
#[test]
fn commands_wait_for_an_election_and_for_a_dead_broker_to_be_fenced() {
    let mut cluster = Cluster::start_with(3, 2, &[]);
    // Unlike `Cluster::cli`, this one does not wait for current metadata.
    let cli = Cli::at(cluster.addrs().split(',').next().expect("an address"));

    let killed = cluster.kill_leading_coordinator();
    cli.ok(&format!("cluster token list --coordinators {}", cluster.coordinator_addrs()));
    cluster.restart_coordinator(killed);
    cluster.until_applied();

    cluster.kill(1);
    cli.ok("rebalance plan --out /dev/null");

    cli.ok("topic create t -p 1 -r 1");
    cluster.pause_leading_coordinator();
    cli.ok("topic add-partitions t --to 2 --yes");
}

/// Goal: a change reaches the next leader, once. Method: name only a follower, which still redirects to the frozen leader.
#[test]
fn a_command_that_is_redirected_to_a_frozen_leader_waits_for_the_next() {
    let cluster = Cluster::start_with(3, 1, &[]);
    cluster.until_applied();
    let addresses = cluster.coordinator_addrs();

    let frozen = cluster.pause_leading_coordinator();
    let follower = addresses.split(',').cycle().nth(frozen + 1).expect("an address");
    let flags = format!("--coordinators {follower} --timeout 4m");
    let token = Cli::nowhere().json(&format!("cluster token create {flags}"));

    let listed = Cli::nowhere().json(&format!("cluster token list {flags}"));
    let listed_ids: Vec<_> = listed.as_array().expect("a list").iter().map(|token| &token["id"]).collect();
    assert_eq!(listed_ids, [&token["id"]]);
}
