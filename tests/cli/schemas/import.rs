//! `thalweg schema import`.

use serde_json::json;
use thalweg_tests::{Cli, Node};

use super::{record, register, user_of};

#[test]
fn an_import_keeps_ids_follows_the_source_and_refuses_conflicts() {
    let (old, new) = (Node::start_with_registry(&[]), Node::start_with_registry(&[]));
    let (source, target) = (user_of(&old), user_of(&new));
    let import = format!("schema import --from {}", old.registry_url());
    let versions = |cli: &Cli| cli.ok("schema list --deleted --format wide").out;
    let mode = || target.json("schema config")[1]["value"].clone();
    let order = |field| record("Order", &[(field, "Money")]);
    register(&source, "money", &record("Money", &[("cents", "long")]));
    source.ok("schema config a-orders --compatibility NONE");
    register(&source, "a-orders --reference Money=money:1", &order("total"));
    register(&source, "a-orders --reference Money=money:1", &order("sum"));
    source.ok("schema delete a-orders --version 1 --yes");
    register(&source, "a-orders --reference Money=money:1", &order("total"));

    assert_eq!(target.json(&format!("{import} --dry-run"))["copied"], 4);
    assert_eq!(target.json("schema list"), json!([]));
    target.ok(&format!("{import} --keep-import-mode"));
    assert_eq!((versions(&target), mode()), (versions(&source), json!("IMPORT")));
    assert_eq!(target.json("schema config a-orders")[0]["value"], "NONE");

    register(&source, "names", r#""string""#);
    source.ok("schema delete a-orders --yes");
    let report = target.json(&import);
    assert_eq!([&report["copied"], &report["present"], &report["soft_deleted"]], [1, 4, 2]);
    assert_eq!((versions(&target), mode()), (versions(&source), json!("READWRITE")));

    assert_eq!(register(&target, "both", r#""int""#), 20_001);
    register(&source, "both", r#""long""#);
    register(&source, "harmless", r#""bytes""#);
    let before = versions(&target);
    let refused = target.run(&import);
    assert!(refused.code == 1 && refused.out.contains("of both has id 20001 here"), "{refused:?}");
    assert_eq!(versions(&target), before);
}
