//! A terminal shows the control characters of records, names and reasons. A pipe gets their bytes.

use serde_json::{Value, json};
use thalweg_tests::{Cli, Node};

use crate::questions::on_terminal;

/// Sets the title, returns to the line's start, and erases the screen by a control character of 8 bits.
const TEXT: &str = "a\x1b]0;b\x07\r\u{9b}2J";
/// [`TEXT`] for bash.
const WORD: &str = r"$'a\e]0;b\a\r\xc2\x9b2J'";

/// The screen after `line`, which must have no control character but line feeds and tabs.
fn screen(node: &Node, cli: &Cli, line: &str) -> String {
    let (_, screen) = on_terminal(node, cli, &format!("export NO_COLOR=1; {line}"), &|| "n");
    assert!(!screen.contains(|one: char| one.is_control() && !"\n\t".contains(one)), "{line}: {screen:?}");
    screen
}

#[test]
fn records_are_escaped_only_for_a_terminal() {
    let Some(node) = Node::own(&["group.initial.rebalance.delay.ms=0"]) else { return };
    let cli = Cli::at(node.addr());
    let record = json!({ "key": TEXT, "payload": TEXT, "headers": [TEXT, TEXT] });
    cli.ok_with("topic produce t --json", record.to_string().as_bytes());

    for (line, count) in [
        (r#""$thalweg" topic consume t -n 1"#, 1),
        (r#""$thalweg" topic consume t -n 1 -G g -f '%k\t%h\n'"#, 3),
        (
            r#"(exec -a kafka-console-consumer "$thalweg" --bootstrap-server $THALWEG_BROKERS --topic t \
                --from-beginning --max-messages 1 --property print.key=true --property print.headers=true)"#,
            4,
        ),
    ] {
        let screen = screen(&node, &cli, line);
        assert_eq!(screen.matches(r"a\u001b]0;b\u0007\r\u009b2J").count(), count, "{line}: {screen}");
    }
    let shown: Value = serde_json::from_str(&screen(&node, &cli, r#""$thalweg" topic consume t -n 1 --json"#)).unwrap();
    assert_eq!(shown["payload"], TEXT);
    assert_eq!(cli.ok("topic consume t -n 1 -f %k%s").out, TEXT.repeat(2));

    let (_, coloured) = on_terminal(&node, &cli, r#""$thalweg" topic consume t -n 1 -f '\x1b[1m%o\n'"#, &|| "n");
    assert_eq!(coloured, "\x1b[1m0\n");
}

#[test]
fn names_are_escaped_in_tables_data_questions_and_errors() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic produce t --value x");
    for words in [
        format!("group seek {WORD} -t t --to 1 --format json; \"$thalweg\" group list"),
        "group list --format json".to_owned(),
        "group list --format yaml".to_owned(),
        format!("group delete {WORD}"),
        format!("group describe missing-{WORD}"),
        format!("topic consume t -n {WORD}"),
        format!("topic list --{WORD}"),
    ] {
        let screen = screen(&node, &cli, &format!("set -m; \"$thalweg\" {words}"));
        assert!(screen.contains("]0;b"), "{words}: {screen}");
    }
}
