//! What a caller with permissions for some subjects can see and change.

use std::sync::Arc;

use serde_json::json;
use thalweg_schema_registry::client::Client;
use thalweg_schema_registry::{Access, Operation};

use crate::{Cluster, Node, numbered, record, wrapper};

/// Has these operations on the subjects that start with `own`.
struct Limited(&'static [Operation]);

impl Access for Limited {
    fn principal(&self) -> &str {
        "User:alice"
    }

    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool {
        self.0.contains(&operation) && subject.is_some_and(|subject| subject.starts_with("own"))
    }

    fn deny(&self, operation: Operation, subject: Option<&str>) -> String {
        format!("{operation:?} on {subject:?}")
    }
}

pub(crate) fn limited(cluster: &Cluster, operations: &'static [Operation]) -> Node {
    Node(Client::local(&cluster.registries[1], Arc::new(Limited(operations))))
}

const ALL: &[Operation] = &[Operation::Read, Operation::Register, Operation::Delete, Operation::Configure];

#[tokio::test]
async fn each_route_needs_its_operation_and_hides_other_subjects() {
    let cluster = Cluster::new();
    for (subject, number) in [("own", 1), ("secret", 1), ("secret", 2)] {
        cluster.nodes[0].register(subject, numbered(number)).await.unwrap();
    }
    let (alice, nobody) = (limited(&cluster, ALL), limited(&cluster, &[]));
    for (operation, request) in [
        ("Read", "GET subjects/S/versions"),
        ("Read", "GET subjects/S/versions/1"),
        ("Read", "GET subjects/S/versions/latest/schema"),
        ("Read", "GET subjects/S/versions/1/referencedby"),
        ("Read", "POST subjects/S"),
        ("Read", "POST compatibility/subjects/S/versions"),
        ("Read", "GET config/S"),
        ("Read", "GET mode/S"),
        ("Register", "POST subjects/S/versions"),
        ("Delete", "DELETE subjects/S"),
        ("Delete", "DELETE subjects/S/versions/1"),
        ("Configure", "PUT config/S"),
        ("Configure", "DELETE config/S"),
        ("Configure", "PUT mode/S"),
        ("Configure", "DELETE mode/S"),
    ] {
        for (node, subject) in [(&alice, "secret"), (&alice, "absent"), (&nobody, "own")] {
            let answer = node.call(&request.replace("/S", &format!("/{subject}")), Some(numbered(1))).await;
            assert_eq!(answer, Err((40301, format!("{operation} on Some({subject:?})"))), "{request}");
        }
    }
    assert_eq!(alice.ask("GET subjects").await, Ok(json!(["own"])));
    assert_eq!(alice.ask("GET schemas").await.unwrap().as_array().unwrap().len(), 1);
    assert_eq!(alice.ask("GET schemas/ids/1/subjects").await, Ok(json!(["own"])));
    assert!(alice.ask("GET schemas/ids/1?subject=secret").await.is_ok());
    for request in ["GET schemas/ids/2?subject=own", "GET schemas/ids/2/schema", "GET schemas/ids/2/versions"] {
        let (code, message) = alice.call(request, None).await.unwrap_err();
        assert!(code == 40301 && !message.contains("secret"), "{request}: {message}");
    }
    assert!(nobody.ask("GET config").await.is_ok());
    assert_eq!(alice.send("PUT config", json!({"compatibility": "NONE"})).await, Err(40301));
    assert_eq!(alice.send("PUT mode/own2", json!({"mode": "IMPORT"})).await, Err(40301));
    alice.set("mode/own2", "mode", "READONLY").await;
}

#[tokio::test]
async fn a_reader_gets_the_references_of_its_schemas_and_nothing_beside_them() {
    let cluster = Cluster::new();
    let (admin, alice) = (&cluster.nodes[0], limited(&cluster, ALL));
    admin.register("base", record(&["x"])).await.unwrap();
    admin.register("base", record(&["x", "y?"])).await.unwrap();
    admin.register("middle", wrapper("M", "R", "base")).await.unwrap();
    assert_eq!(alice.ask("GET subjects/base/versions/1").await, Err(40301));
    for request in ["POST subjects/own/versions", "POST compatibility/subjects/own/versions"] {
        for subject in ["middle", "absent"] {
            assert_eq!(alice.send(request, wrapper("W", "M", subject)).await, Err(40301));
        }
    }
    let id = admin.register("own", wrapper("W", "M", "middle")).await.unwrap();
    for request in ["GET subjects/middle/versions/1", "GET subjects/base/versions/1?deleted=true", "GET schemas/ids/1"]
    {
        assert!(alice.ask(request).await.is_ok(), "{request}");
    }
    for request in ["GET subjects/base/versions/2", "GET subjects/base/versions/latest", "GET schemas/ids/2"] {
        assert_eq!(alice.ask(request).await, Err(40301), "{request}");
    }
    assert_eq!(alice.register("own", wrapper("W", "M", "middle")).await, Ok(id));
    assert_eq!(alice.register("own2", wrapper("V", "M", "middle")).await, Err(40301));
}
