//! Brokers write dead letters with their own permissions, so naming the topic needs Write on it.

use std::fs;

use kafka_protocol::messages::{AlterConfigsRequest, IncrementalAlterConfigsRequest};
use thalweg_model::acl::Operation::{AlterConfigs, Describe, Read, Write};
use thalweg_model::acl::ResourceType::{Group, Topic, TransactionalId};
use thalweg_tests::calls::{append, text};
use thalweg_tests::{Batch, Conn, Record};

use crate::acls::server::Server;

/// Deletes the key without a topic.
fn change(conn: &mut Conn, topic: Option<&str>) -> i16 {
    let request = request!(IncrementalAlterConfigsRequest { resources: [{ resource_type: (32), resource_name: "g", configs: [
        { name: (text(KEY)), config_operation: (topic.is_none().into()), value: (topic.map(text)) }
    ] }] });
    conn.call(1, &request).responses[0].error_code
}

fn replace(conn: &mut Conn, topics: &[&str]) -> i16 {
    let mut request = request!(AlterConfigsRequest { resources: [{ resource_type: (32), resource_name: "g" }] });
    for topic in topics {
        fill!(request.resources[0].configs, [{ name: (text(KEY)), value: (Some(text(topic))) }]);
    }
    conn.call(2, &request).responses[0].error_code
}

/// The flags with which a command runs as alice.
fn as_alice(server: &Server) -> String {
    let file = server.cli.home().join("password");
    fs::write(&file, "hunter2").unwrap();
    format!("-b {} --sasl-user alice --sasl-mechanism PLAIN --sasl-password-file {}", server.external, file.display())
}

#[test]
fn a_group_can_name_only_a_topic_that_the_user_may_write() {
    let server = Server::start(&[]);
    server.cli.ok("topic create dlq.mine dlq.theirs");
    server.grant(&[(AlterConfigs, Group, "g"), (Write, Topic, "dlq.mine"), (Read, Topic, "dlq.theirs")]);
    let alice = &mut server.alice();
    for topic in ["dlq.theirs", " dlq.theirs ", "dlq.missing"] {
        assert_eq!([change(alice, Some(topic)), replace(alice, &["dlq.mine", topic])], [29; 2], "{topic}");
    }
    let refused =
        server.cli.without_brokers().run(&format!("group alter g --set {KEY}=dlq.theirs {}", as_alice(&server)));
    assert!(
        refused.err.contains("User:alice needs Write on this Topic to send dead letters to it: dlq.theirs"),
        "{refused:?}"
    );
    assert!(!server.cli.ok("group config g").out.contains("dlq."));
    assert_eq!([Some(" dlq.mine "), Some(""), None].map(|topic| change(alice, topic)), [0; 3]);

    assert_eq!(change(&mut server.admin(), Some("dlq.theirs")), 0);
    assert_eq!(replace(alice, &["dlq.theirs"]), 0, "the administrator's choice stays");
    assert_eq!([replace(alice, &["dlq.mine"]), replace(alice, &["dlq.theirs"])], [0, 29]);
}

#[test]
fn anothers_letters_do_not_stop_a_replay_and_a_user_without_permissions_passes_none() {
    let server = Server::start(&[]);
    server.cli.ok("topic create dlq.t t hidden visible -p 1");
    let letter = |topic: &str| {
        let headers = [("topic", topic), ("partition", "0"), ("offset", "0")];
        let headers = headers.map(|(key, value)| (format!("__dlq.errors.{key}"), Some(value.to_owned().into())));
        Record { headers: headers.into(), ..Record::of(topic) }
    };
    let records = ["hidden", "visible", "t"].map(letter).into();
    append(&mut server.admin(), "dlq.t", Batch { records, ..Batch::values(&[]) }.encode());
    let mut rights =
        vec![(Read, Topic, "dlq.t"), (Describe, Topic, "visible"), (Read, Group, "r"), (Write, TransactionalId, "r")];
    let replay = || server.cli.without_brokers().run(&format!("topic replay dlq.t -G r {}", as_alice(&server)));

    server.grant(&rights);
    let ran = replay();
    assert!(ran.code == 1 && ran.err.contains("3 letter(s) were not replayed"), "{ran:?}");

    rights.push((Write, Topic, "t"));
    server.grant(&rights);
    let ran = replay();
    assert!(ran.code == 1 && ran.out.matches("needs Write on the source topic").count() == 2, "{ran:?}");
    assert_eq!(replay().code, 0);
    assert_eq!(server.cli.ok("topic consume t -e -o 0").out, "t\n");
}

const KEY: &str = "errors.deadletterqueue.topic.name";
