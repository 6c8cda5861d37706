//! GUIDs, and the other ways in which a record names its schema.

use serde_json::json;
use thalweg_schema::naming::{Guid, Named, Side};
use thalweg_schema_registry::Operation;
use thalweg_schema_registry::client::import::Import;
use thalweg_schema_registry::client::{Decoded, Resolver};

use crate::access::limited;
use crate::{Cluster, record, with};

/// The expected values are MD5 sums of the text, and of each reference's name, subject and 32-bit version.
#[tokio::test]
async fn a_guid_is_derived_as_by_confluent_and_needs_the_permission_of_its_id() {
    let cluster = Cluster::new();
    let [a, b, _] = &cluster.nodes;
    let plain = json!({"schemaType": "JSON", "schema": "{}"});
    let referring = with(plain.clone(), json!({"references": [{"name": "n", "subject": "s", "version": 1}]}));
    for (id, subject, body, guid) in [
        (1, "s", plain, "99914b93-2bd3-7a50-b983-c5e7c90ae93b"),
        (2, "t", referring, "ce1abba8-33a1-7dda-e210-5ea1628a5497"),
    ] {
        assert_eq!(
            a.send(&format!("POST subjects/{subject}/versions"), body.clone()).await,
            Ok(json!({"id": id, "guid": guid}))
        );
        assert_eq!(b.send(&format!("POST subjects/{subject}"), body).await.unwrap()["guid"], guid);
        assert_eq!(b.ask(&format!("GET subjects/{subject}/versions/latest")).await.unwrap()["guid"], guid);
        let request = format!("GET schemas/guids/{guid}");
        assert_eq!(b.ask(&request).await.unwrap()["schema"], "{}");
        assert_eq!(b.ask(&format!("{request}/ids")).await, Ok(json!([{"context": ".", "id": id}])));
        assert_eq!(limited(&cluster, &[Operation::Read]).ask(&request).await, Err(40301));
    }
    for unknown in ["x", FOREIGN] {
        assert_eq!(b.ask(&format!("GET schemas/guids/{unknown}")).await, Err(40403));
    }
}

#[tokio::test]
async fn an_import_keeps_a_guid_that_does_not_follow_from_the_text() {
    let (first, second) = (Cluster::new(), Cluster::new());
    let (source, target) = (&first.nodes[0], &second.nodes[0]);
    source.set("mode", "mode", "IMPORT").await;
    source.register("s", with(record(&["x"]), json!({"id": 7, "guid": FOREIGN}))).await.unwrap();
    let import = Import::new(source.0.clone(), target.0.clone());
    import.apply(&import.plan().await.unwrap(), false, std::future::pending()).await;
    assert_eq!(target.ask(&format!("GET schemas/guids/{FOREIGN}/ids")).await.unwrap()[0]["id"], 7);
}

#[tokio::test]
async fn a_header_names_the_schema_and_a_number_does_not() {
    let cluster = Cluster::new();
    let node = &cluster.nodes[0];
    let text = "syntax = \"proto3\"; message A { bool a = 1; } message B { int32 b = 1; }";
    let body = json!({"schemaType": "PROTOBUF", "schema": text});
    let registered = node.send("POST subjects/t-value/versions", body).await.unwrap();
    let resolver = Resolver::new(node.0.clone());
    let decode = async |topic: &str, side: Side, header: Option<&[u8]>, bytes: &[u8]| match resolver
        .decode_named(topic, Named::parse(side, header, bytes).unwrap())
        .await
        .unwrap()
    {
        Decoded::Json { id: 1, json } => json,
        other => format!("{other:?}"),
    };
    let of_b = |guid: &str| [&[1][..], &Guid::parse(guid).unwrap().0[..], &[2, 2][..]].concat();
    for (header, expected) in [
        (of_b(registered["guid"].as_str().unwrap()), r#"{"b":5}"#),
        (vec![0, 0, 0, 0, 1, 2, 2], r#"{"b":5}"#),
        (of_b(FOREIGN), "no schema with GUID"),
        (vec![1, 2], "__key_schema_id names no schema"),
    ] {
        let shown = decode("other", Side::Key, Some(&header[..]), &[8, 5]).await;
        assert!(shown.contains(expected), "{shown}");
    }
    let (number, longer) = (&[0, 0, 0, 0, 1, 0, 8, 1][..], &[0, 0, 0, 0, 1, 2, 2, 8, 5][..]);
    for (topic, side, bytes, expected) in [
        ("t", Side::Value, number, r#"{"a":true}"#),
        ("t", Side::Key, number, "plain number"),
        ("t", Side::Key, longer, "plain number"),
        ("counts", Side::Value, number, "plain number"),
        ("dead-letters", Side::Value, longer, r#"{"b":5}"#),
    ] {
        let shown = decode(topic, side, None, bytes).await;
        assert!(shown.contains(expected), "{topic} {side:?}: {shown}");
    }
}

pub(crate) const FOREIGN: &str = "01234567-89ab-cdef-0123-456789abcdef";
