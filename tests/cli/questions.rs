//! A typed command asks before it does what cannot be undone. A script is not asked.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use thalweg_tests::node::binary;
use thalweg_tests::{Cli, Node, tethered};

/// Runs a line of bash on a new terminal. Returns its exit code and the screen.
pub(crate) fn on_terminal(node: &Node, cli: &Cli, line: &str, answer: &dyn Fn() -> &'static str) -> (i32, String) {
    let mut command = tethered("script");
    command.args(["-qec", &format!("{line}; exit $?"), "/dev/null"]).env_clear().env("SHELL", "/bin/bash");
    command.env("HOME", cli.home()).env("THALWEG_BROKERS", node.addr()).env("thalweg", binary());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("util-linux's script starts");
    let mut screen = String::new();
    for line in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
        if line.contains("Type yes") {
            writeln!(child.stdin.as_mut().unwrap(), "{}", answer()).unwrap();
        }
        screen += &format!("{line}\n");
    }
    (child.wait().unwrap().code().unwrap(), screen)
}

/// With job control, as at a prompt.
fn typed(words: &str) -> String {
    format!("set -m; \"$thalweg\" {words}")
}

#[test]
fn a_declined_command_says_what_would_go_and_changes_nothing() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok_with("topic produce t", b"a\nb\nc\n");
    cli.ok("group seek g -t t --to 3");
    cli.ok("topic alter t --set retention.groups=f,g");
    cli.ok("profile create p");
    let state = || ["topic list", "topic consume t -e", "cluster config list"].map(|line| cli.ok(line).out);
    let before = state();
    for (words, loss) in [
        ("topic delete t", "3 record(s) in 1 partition(s)"),
        ("topic delete --regex '.*'", "deletes topic t:"),
        ("topic trim t --to 2", "2 record(s)"),
        ("topic add-partitions t --by 2", "from 1 to 3"),
        ("topic add-partitions t --by 2", "These groups read it: g."),
        ("topic alter t --set retention.ms=7", "older than 7 ms"),
        ("topic alter t --set retention.bytes=1KiB", "the last 1.0 KiB"),
        (
            "topic alter t --append cleanup.policy=compact",
            "records without a key, and all but the last record of each key",
        ),
        ("topic alter t --set retention.groups=f", "keeps for g: no records now."),
        ("cluster config set log.retention.ms=1h", "older than 1 h"),
        ("group delete g", "its offsets in t"),
        ("group offset-delete g -t t", "1 offset(s)"),
        ("broker remove 1", "from THALWEG_BROKERS"),
        ("coordinator remove 1", "start it instead"),
        ("profile delete p", "profile p"),
        ("acl add --deny --principal 'User:*' --topic '*' --operation all", "to all users but super users"),
    ] {
        let (code, screen) = on_terminal(&node, &cli, &typed(words), &|| "n");
        assert!(code == 1 && screen.contains(loss) && screen.contains("nothing was changed"), "{words}: {screen}");
    }
    assert_eq!(state(), before);
    assert_eq!(cli.json("group describe g")[0]["partitions"][0]["committed_offset"], 3);
    assert_eq!(on_terminal(&node, &cli, &typed("topic delete t"), &|| "yes").0, 0);
    assert_eq!(cli.run("topic describe t").code, 3);
}

#[test]
fn scripts_and_harmless_commands_are_not_asked() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic create a b c d e");
    for line in [
        typed("topic alter a --set retention.ms=30d"),
        typed("topic alter a --set retention.ms=1s --dry-run"),
        typed("topic trim a --to latest"),
        typed("topic delete missing --if-exists"),
        typed("topic delete a --yes"),
        typed("topic delete b </dev/null"),
        r#"set -m; /bin/sh -c '"$thalweg" topic delete c; exit $?'"#.to_owned(),
        r#"setsid -w "$thalweg" topic delete d"#.to_owned(),
        // The command leads the terminal's session, as under `ssh -t`.
        r#"exec "$thalweg" topic delete e"#.to_owned(),
    ] {
        let (code, screen) = on_terminal(&node, &cli, &line, &|| "n");
        assert_eq!(code, 0, "{line}: {screen}");
    }
    assert_eq!(cli.json("topic list"), serde_json::json!([]));
}

#[test]
fn an_answer_does_not_apply_to_a_new_topic_of_the_same_name() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic produce t --value old");
    let after_replacing = || {
        cli.ok("topic delete t");
        cli.ok("topic produce t --value new");
        "yes"
    };
    let others = ["topic alter t --set retention.ms=1", "topic add-partitions t --by 1"];
    for words in ["topic delete t", "topic trim t --to latest"].into_iter().chain(others) {
        let (code, screen) = on_terminal(&node, &cli, &typed(words), &after_replacing);
        assert!(code == 1 && screen.contains("created again"), "{words}: {screen}");
        assert_eq!(cli.ok("topic consume t -e").out, "new\n");
    }
}
