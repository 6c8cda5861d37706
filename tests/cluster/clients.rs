//! `thalweg client list`, and the clients in `top` and in previews.

use serde_json::Value;
use thalweg_tests::calls::{self, Fetch};
use thalweg_tests::{Batch, Cli, Cluster, Conn, Node, until};

fn named(address: &str, client_id: &str) -> Conn {
    let mut conn = Conn::open(address);
    conn.client_id = Some(client_id.to_owned());
    calls::name_library(&mut conn, "some-library");
    conn
}

/// `CLIENT-ID ROLE` of each row, sorted.
fn roles(listed: &Value) -> Vec<String> {
    let role = |row: &Value| format!("{} {}", row["client_id"], row["role"]).replace('"', "");
    let mut rows = Vec::from_iter(listed.as_array().unwrap().iter().map(role));
    rows.sort();
    rows
}

#[test]
fn readers_without_a_group_workers_and_writers_are_listed_and_named_before_a_loss() {
    let node = Node::start(&[]);
    let cli = Cli::at(node.addr());
    cli.ok("topic create t other -p 1");
    Fetch::default().one(&mut named(node.addr(), "assigned"), "t", 0);
    calls::append(&mut named(node.addr(), "odd`\u{1b}[2J"), "t", Batch::values(&["v"]).encode());
    calls::append(&mut named(node.addr(), "thalweg-follower"), "other", Batch::values(&["v"]).encode());
    calls::metadata(&mut named(node.addr(), "watcher"), 12, Some(&["t"]), false);
    cli.ok("topic consume t -n 1 -G workers --share -o beginning");

    let listed = cli.json("client list --topic t");
    assert_eq!(roles(&listed), ["assigned reader", "odd`\\u001b[2J writer", "thalweg reader"]);
    for row in listed.as_array().unwrap().iter().filter(|row| row["client_id"] != "thalweg") {
        assert!(row["user"] == "ANONYMOUS" && row["address"].as_str().unwrap().starts_with("127."), "{row}");
        assert!(row["library"].as_str().unwrap().starts_with("some-library "), "{row}");
    }
    assert!(listed[0]["bytes"].as_u64() > Some(60) && listed[2]["bytes"] == 0, "{listed}");
    let all = roles(&cli.json("client list --user User:ANONYMOUS"));
    assert!(["watcher null", "thalweg-follower writer"].iter().all(|row| all.contains(&(*row).to_owned())), "{all:?}");
    assert_eq!(cli.run("client list --topic mistyped").code, 3);

    let file = cli.home().join("topics.yaml");
    std::fs::write(&file, "managed: {prefixes: [t]}\n").unwrap();
    let prune = format!("definitions plan {} --prune", file.display());
    for line in ["topic delete t --dry-run", "topic trim t --to latest --dry-run", &prune] {
        let ran = cli.run(line);
        let text = format!("{}{}", ran.out, ran.err);
        assert!(text.contains("Live readers of t: ") && text.contains("assigned at 127."), "{line}: {text}");
        assert!(text.contains("Live writers of t: ") && !text.contains('\u{1b}'), "{line}: {text}");
    }
    let top = cli.ok("top --once --interval 1ms").out;
    assert!(top.lines().any(|line| line.contains("assigned") && line.contains("reader")), "{top}");
}

/// Goal: a fetch session, which skips idle partitions, does not hide its reader.
#[test]
fn the_reader_of_a_quiet_topic_stays_live() {
    let node = Node::start(&[]);
    let cli = Cli::at(node.addr());
    cli.ok("topic create t -p 1");
    let conn = &mut named(node.addr(), "quiet");
    let mut session = Fetch { session_epoch: 0, max_wait_ms: 500, ..Fetch::default() };
    session.session_id = session.call(conn, "t", &[(0, 0)]).session_id;
    let mut fetch = || {
        session.session_epoch += 1;
        let request = session.request("t", uuid::Uuid::nil(), &[]).with_topics(Vec::new());
        assert_eq!(conn.call(session.version, &request).error_code, 0);
        cli.json("client list --topic t")[0]["last_seen_ms"].as_i64().unwrap()
    };
    let first_ms = fetch();
    until("a later sight of the reader", || fetch() > first_ms);
}

#[test]
fn a_restart_keeps_the_clients_and_whatever_may_hide_one_is_named() {
    let mut cluster = Cluster::start(2, &[]);
    let cli = cluster.cli();
    cli.ok("topic create t -p 1 -r 2");
    calls::metadata(&mut named(cluster.addr(1), "rare"), 12, Some(&["t"]), false);
    let since = |span: &str| format!("client list --since {span}");
    cli.run_until(&since("10s"), |ran| ran.code == 0);
    assert!(!cli.ok("client list").out.contains("thalweg-follower"));
    let ran = cli.run(&since("1d"));
    assert!(ran.code == 1 && ran.out.contains("rare") && ran.err.contains("complete only for the last"), "{ran:?}");

    cluster.stop(1);
    let ran = cli.run_until("client list", |ran| ran.err.contains("broker 2 is down"));
    assert!(ran.code == 1 && !ran.out.contains("rare"), "{ran:?}");
    assert!(cli.ok("topic delete t --dry-run").err.contains("are not fully known"));

    cluster.restart(1);
    assert!(cli.run_until("client list", |ran| ran.code == 0).out.contains("rare"));
    let complete_ms = |cluster: &Cluster| {
        let mut conn = Conn::open(cluster.addr(1));
        let id = conn.send_parts(1_000, 0, 2, b"\x64\x03{}\0");
        let body = conn.receive_body(1, id);
        let document = &body[body.windows(2).position(|pair| pair == b"{\"").unwrap()..body.len() - 1];
        u128::from(serde_json::from_slice::<Value>(document).unwrap()["complete_ms"].as_u64().unwrap())
    };
    assert!(complete_ms(&cluster) >= 10_000, "a clean stop loses no client");

    cluster.kill(1);
    let began = std::time::Instant::now();
    cluster.restart(1);
    assert!(cli.run_until("client list", |ran| ran.code == 0).out.contains("rare"));
    assert!(complete_ms(&cluster) <= began.elapsed().as_millis(), "a crash may have lost clients");
}

#[test]
fn the_clients_outlast_the_first_log_directory() {
    let mut cluster = Cluster::start(1, &[]);
    let (cli, first, second) = (cluster.cli(), cluster.log_dir(0), tempfile::tempdir().unwrap());
    cluster.restart_with_log_dirs(0, &[&first, second.path()]);
    calls::metadata(&mut named(cluster.addr(0), "rare"), 12, Some(&[]), false);
    cli.ok(&format!("broker drain 1 --log-dir {}", first.display()));
    cluster.restart_with_log_dirs(0, &[second.path()]);
    assert!(cli.ok_when_answered("client list").out.contains("rare"));
}
