//! `topic produce --value-schema` and `topic consume --decode`.

use serde_json::{Value, json};
use thalweg_tests::Node;

use super::{record, register, user_of};

#[test]
fn records_are_encoded_decoded_and_never_dropped() {
    let node = Node::start_with_registry(&[]);
    let cli = user_of(&node);
    let key_id = register(&cli, "t-key", r#""string""#);
    let id = register(&cli, "t-value", &record("Order", &[("total", "long")])) as u8;
    cli.ok("topic create t -p 1");
    let lines = b"\"a\"|{\"total\":1}\r\n\"b\"|{\"total\":9}\n\"c\"|\n\"d\"|{\"total\":\"x\"}\n\"e\"|{\"total\":2}\n";
    let ran = cli.run_with(&format!("topic produce t -K | -Z --key-schema topic --value-schema id:{id}"), lines);
    assert!(ran.code == 1 && ran.err.contains("line 4: the value") && ran.err.contains("total"), "{ran:?}");
    assert_eq!(cli.ok("topic consume t -n 1").out.as_bytes(), [0, 0, 0, 0, id, 2, b'\n']);
    let undecodable = format!("\0\0\0\0\x7fx\n\0\0\0\0{}\n", char::from(id));
    cli.ok_with("topic produce t", undecodable.as_bytes());

    let shown = cli.ok("topic consume t -e --decode -K |");
    assert!(shown.out.starts_with("\"a\"|{\"total\":1}\n\"b\"|{\"total\":9}\n\"c\"|\n|\0"), "{shown:?}");
    assert!(shown.err.contains("offset 3 of t:0") && shown.err.contains("offset 4 of t:0"), "{shown:?}");
    assert_eq!(cli.ok("topic consume t -e --decode --where total>5").out, format!("{{\"total\":9}}\n{undecodable}"));

    let printed = cli.ok("topic consume t -e --decode --json").out;
    let values: Vec<Value> = printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!([&values[0]["payload"], &values[0]["key_schema_id"]], [&json!({"total": 1}), &json!(key_id)]);
    assert!(values[3]["payload_error"].as_str().unwrap().contains("id 127"), "{printed}");
    let again = cli.run_with("topic produce copy --json", printed.as_bytes());
    assert!(again.code == 1 && again.err.contains("line 1: the record was printed with --decode"), "{again:?}");
}

#[test]
fn a_failing_registry_stops_a_group_at_the_record_that_needs_it() {
    let node = Node::start_with_registry(&["group.initial.rebalance.delay.ms=0"]);
    let cli = user_of(&node);
    let schema = "syntax = \"proto3\"; message A { bool a = 1; } message B { string b = 1; }";
    cli.ok_with("schema register t-value - --type protobuf", schema.as_bytes());
    cli.ok("topic create t -p 1");
    cli.ok("topic produce t --value plain");
    cli.ok(r#"topic produce t --value-schema t-value:1 --value-message B --value {"b":"x"}"#);
    for group in ["-G group", "-G queue --share"] {
        // The node's HTTP port answers, and is no registry.
        let line = format!("topic consume t --decode {group}");
        let stopped = cli.run(&format!("{line} -n 2 --schema-registry http://{}", node.http_addr()));
        assert!(stopped.code == 4 && stopped.out == "plain\n" && stopped.err.contains("offset 1"), "{stopped:?}");
        assert_eq!(cli.ok(&format!("{line} -n 1")).out, "{\"b\":\"x\"}\n");
    }
}

#[test]
fn blank_lines_between_json_values_are_no_records() {
    let node = Node::start_with_registry(&[]);
    let cli = user_of(&node);
    register(&cli, "t-value", r#""int""#);
    cli.ok("topic create t -p 1");
    cli.ok_with("topic produce t --value-schema topic", b"1\n \r\n2\n\n");
    assert_eq!(cli.ok("topic consume t -e --decode").out, "1\n2\n");
}
