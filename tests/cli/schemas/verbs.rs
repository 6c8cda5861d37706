//! Registering, checking, configuring and deleting.

use serde_json::json;
use thalweg_tests::Node;

use super::{record, register, user_of};

#[test]
fn a_subject_is_checked_changed_and_deleted() {
    let node = Node::start_with_registry(&[]);
    let cli = user_of(&node);
    let (first, second) = (record("Order", &[("id", "long")]), record("Order", &[("id", "long"), ("city", "string")]));
    let id = register(&cli, "orders", &first);

    let path = cli.home().join("order.json");
    let text = format!("\u{feff}{first}\r\n");
    std::fs::write(&path, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    let registered = cli.json(&format!("schema register orders {}", path.display()));
    assert_eq!(registered, json!({"subject": "orders", "version": 1, "id": id}));
    assert_eq!(register(&cli, "orders", &cli.ok(&format!("schema get --id {id}")).out), id);

    let checked = cli.run_with("schema check orders - --type avro", second.as_bytes());
    assert!(checked.code == 1 && checked.out.contains("city") && checked.err.contains("BACKWARD"), "{checked:?}");
    let refused = cli.run_with("schema register orders - --type avro", second.as_bytes());
    assert!(refused.code == 1 && refused.err.contains("city"), "{refused:?}");
    assert_eq!(cli.run_with("schema check new - --type avro", b"{").code, 1);

    let level = json!({"key": "compatibility", "value": "FORWARD", "source": "subject"});
    assert_eq!(cli.json("schema config orders --compatibility forward")[0], level);
    cli.ok_with("schema check orders - --type avro", second.as_bytes());
    register(&cli, "orders", &second);
    assert_eq!(cli.json("schema config orders --compatibility default")[0]["source"], "registry");

    assert_eq!(cli.run("schema delete orders").code, 2);
    cli.ok("schema delete orders --version latest --permanent --yes");
    cli.ok("schema delete orders --yes");
    assert_eq!(cli.json("schema list"), json!([]));
    let hidden =
        json!({"subject": "orders", "version": 1, "id": id, "type": "AVRO", "deleted": true, "references": []});
    assert_eq!(cli.json("schema list orders --deleted"), json!([hidden]));
    cli.ok("schema delete orders --permanent --yes");
    assert_eq!(cli.run(&format!("schema get --id {id}")).code, 3);
}
