//! Who sees and restores a deleted topic.

use thalweg_model::acl::Operation::{Create, Delete, Describe, Read, Write};
use thalweg_model::acl::ResourceType::Topic;
use thalweg_tests::Cli;

use super::server::Server;

#[test]
fn an_undeletion_needs_each_of_its_rights_and_is_audited() {
    let server = Server::start(&[]);
    server.cli.ok("topic produce old --value v");
    server.cli.ok("topic delete old");
    server.cli.ok("topic create new");
    let alice = Cli::at(&server.external).with_variables(vec![("THALWEG_SASL_PASSWORD".into(), "hunter2".into())]);
    let run = |line: &str| alice.run(&format!("{line} --sasl-user alice --sasl-mechanism PLAIN"));
    assert!(!run("topic list --deleted").out.contains("old"));

    let mut granted = vec![(Describe, Topic, "old"), (Describe, Topic, "new")];
    server.grant(&granted);
    assert!(run("topic list --deleted").out.contains("old"));
    for (operation, topic) in [(Read, "old"), (Delete, "old"), (Create, "new"), (Write, "new"), (Delete, "new")] {
        let refused = run("topic undelete old --as new --replace --yes");
        assert!(refused.err.contains("an undeletion needs"), "without {operation:?} on {topic}: {refused:?}");
        granted.push((operation, Topic, topic));
        server.grant(&granted);
    }
    assert_eq!(run("topic undelete old --as new --replace --yes").code, 0);
    assert_eq!(server.cli.ok("topic consume new -e").out, "v\n");
    let is_logged =
        |line: &str| ["audit", "User:alice", "undelete ", "old", "new"].iter().all(|part| line.contains(part));
    thalweg_tests::until("the audit line", || server.log().lines().any(is_logged));
}
