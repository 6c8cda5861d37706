//! Who may see which clients.

use thalweg_model::acl::Operation::{All, Describe, Read};
use thalweg_model::acl::ResourceType::{Cluster, Topic};
use thalweg_tests::calls::{self, Fetch};
use thalweg_tests::{Batch, Cli};

use super::server::Server;

#[test]
fn an_owner_sees_the_clients_of_its_topics_and_nothing_else() {
    let server = Server::start(&[]);
    server.cli.ok("topic create mine shared secret");
    for (client_id, topics) in [("both", &["mine", "secret"][..]), ("stranger", &["shared"])] {
        let mut conn = server.admin();
        conn.client_id = Some(client_id.to_owned());
        for topic in topics {
            calls::append(&mut conn, topic, Batch::values(&["v"]).encode());
        }
    }
    let alice = Cli::at(&server.external).with_variables(vec![("THALWEG_SASL_PASSWORD".into(), "hunter2".into())]);
    let list = |flags: &str| alice.run(&format!("client list{flags} --sasl-user alice --sasl-mechanism PLAIN"));

    server.grant(&[(All, Topic, "mine"), (Read, Topic, "shared")]);
    let ran = list("");
    assert!(ran.code == 0 && ran.out.lines().count() == 2 && ran.err.contains("that you may alter"), "{ran:?}");
    assert!(ran.out.contains("both") && ran.out.contains("mine"), "{ran:?}");
    assert!(list(" --topic shared").err.contains("needs Alter"));

    server.grant(&[(Describe, Cluster, "kafka-cluster")]);
    assert!(list("").out.contains("stranger"));
}

#[test]
fn a_login_counts_without_a_request_and_neither_a_failed_login_nor_a_denied_read_does() {
    let server = Server::start(&[]);
    server.cli.ok("topic create t");
    let rows = || server.cli.json("client list --user alice");
    assert!(server.login("wrong").is_none());
    assert_eq!(rows(), serde_json::json!([]));

    let mut alice = server.alice();
    thalweg_tests::until("the login", || rows()[0]["user"] == "alice");
    assert_eq!(Fetch::default().one(&mut alice, "t", 0).error_code, 29);
    assert_eq!(server.cli.json("client list --topic t"), serde_json::json!([]));
}
