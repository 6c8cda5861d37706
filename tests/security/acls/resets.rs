//! A reset of a group's offsets in topics of which the user may read only some.

use thalweg_model::acl::Operation::{Describe, Read};
use thalweg_model::acl::ResourceType::{Group, Topic};
use thalweg_tests::Cli;
use thalweg_tests::link::committed_offset;

use crate::acls::server::Server;

#[test]
fn a_reset_that_is_denied_for_one_topic_says_what_it_has_moved() {
    let server = Server::start(&[]);
    server.cli.ok("topic create mine theirs -p 2");
    for words in ["mine -p 0", "mine -p 1", "theirs -p 0"] {
        server.cli.ok_with(&format!("topic produce {words}"), b"a\nb\n");
    }
    for group in ["g", "queue --share", "script"] {
        server.cli.ok(&format!("group seek {group} -t mine -t theirs --to earliest"));
    }
    server.grant(&[(Read, Group, "*"), (Read, Topic, "mine"), (Describe, Topic, "theirs")]);
    let alice = Cli::at(&server.external).with_variables(vec![("THALWEG_SASL_PASSWORD".into(), "hunter2".into())]);
    let seek =
        |group: &str| alice.run(&format!("group seek {group} --to latest --sasl-user alice --sasl-mechanism PLAIN"));

    for group in ["g", "queue"] {
        let ran = seek(group);
        assert!(ran.code != 0 && ran.err.contains(&format!("group {group} was moved only in mine:0,1\n")), "{ran:?}");
        assert!(ran.err.contains(&format!("group seek --undo {group}")), "{ran:?}");
        let ran = seek(group);
        assert!(ran.code != 0 && ran.err.contains(&format!("no offset of group {group} has changed")), "{ran:?}");
    }

    let file = alice.home().join("alice.properties");
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=hunter2\n";
    std::fs::write(&file, login).unwrap();
    let ran = alice.without_brokers().run(&format!(
        "kafka-consumer-groups --bootstrap-server {} --command-config {} --reset-offsets --group script --all-topics \
         --to-latest --execute",
        server.external,
        file.display()
    ));
    assert!(ran.code != 0 && ran.out.contains("group script was moved only in mine:0,1\n"), "{ran:?}");

    for group in ["g", "script"] {
        assert_eq!(["mine", "theirs"].map(|topic| committed_offset(&mut server.admin(), group, topic).0), [2, 0]);
    }
}
