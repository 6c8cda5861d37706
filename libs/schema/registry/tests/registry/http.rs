//! Paths, media types, bodies, and features that the registry refuses.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use serde_json::{Value, json};
use thalweg_schema_registry::client::Version;
use thalweg_schema_registry::{Caller, Unrestricted};
use tower::ServiceExt;

use crate::{Cluster, numbered, with};

#[tokio::test]
async fn every_refusal_is_json_with_its_status() {
    let cluster = Cluster::new();
    let (schema, huge) = (numbered(1).to_string(), " ".repeat((4 << 20) + 1));
    let (json, register) = (("content-type", "application/json; charset=UTF-8"), "POST /subjects/s/versions");
    for (request, (name, value), body, expected) in [
        ("GET /", json, "", 200),
        ("GET //subjects/", json, "", 200),
        ("GET /subjects", ("anonymous", "yes"), "", 401),
        ("GET /associations/resources/-/t", json, "", 404),
        ("PUT /subjects/s", json, "", 405),
        ("GET /subjects/%ff/versions", json, "", 400),
        ("GET /subjects/%2/versions", json, "", 400),
        ("GET /subjects/%41%+1/versions", json, "", 400),
        ("GET /subjects/%00/versions", json, "", 422),
        ("GET /subjects?deleted=yes", json, "", 400),
        (register, ("content-type", "text/plain; x=application/json"), &schema, 415),
        (register, ("content-type", "application/x-www-form-urlencoded"), &schema, 415),
        (register, ("origin", "http://localhost"), &schema, 415),
        (register, json, "[]", 400),
        (register, json, r#"{"schema": {}}"#, 400),
        (register, json, "{}", 422),
        (register, json, &huge, 413),
        (register, json, &schema, 200),
    ] {
        let (method, uri) = request.split_once(' ').unwrap();
        let mut builder = Request::builder().method(method).uri(uri).header(name, value);
        if name != "anonymous" {
            builder = builder.extension::<Caller>(Arc::new(Unrestricted::default()));
        }
        let response = cluster.registries[0].router().oneshot(builder.body(Body::from(body.to_owned())).unwrap());
        let response = response.await.unwrap();
        assert_eq!(response.status(), expected, "{request} {value}");
        assert_eq!(response.headers()["content-type"], "application/vnd.schemaregistry.v1+json");
        let body: Value = serde_json::from_slice(&to_bytes(response.into_body(), 1 << 20).await.unwrap()).unwrap();
        assert_eq!(body["error_code"].is_number(), expected != 200, "{request}");
    }
}

#[tokio::test]
async fn unsupported_features_are_refused_unless_they_are_empty() {
    let [a, ..] = Cluster::new().nodes;
    let empty = json!({"metadata": {"tags": {}}, "ruleSet": null, "schemaType": null, "id": -1, "version": 0});
    assert_eq!(a.register("s", with(numbered(1), empty)).await, Ok(1));
    for more in [json!({"metadata": {"properties": {"owner": "x"}}}), json!({"ruleSet": {"domainRules": [{}]}})] {
        assert_eq!(a.register("s", with(numbered(1), more)).await, Err(422));
    }
    assert_eq!(a.register(":.staging:s", numbered(1)).await, Err(42208));
    assert_eq!(a.ask("GET contexts/.staging/subjects").await, Err(42208));
    assert_eq!(a.ask("GET schemas/ids/1?subject=:.staging:s").await, Err(42208));
    assert_eq!(a.register(&"s".repeat(1_025), numbered(1)).await, Err(42208));
    assert_eq!(a.send("PUT config/s", json!({"alias": "t"})).await, Err(422));
    assert_eq!(a.send("PUT config/s", json!({"compatibility": "SOME"})).await, Err(42203));
    assert_eq!(a.send("PUT mode/s", json!({"mode": "FORWARD"})).await, Err(42204));
    assert!(
        a.send("PUT config/s", json!({"compatibility": "none", "alias": "", "validateFields": false})).await.is_ok()
    );
    assert_eq!(a.0.compatibility(Some("s")).await.unwrap(), "NONE");
}

#[tokio::test]
async fn the_client_reaches_subjects_with_any_characters() {
    let [a, ..] = Cluster::new().nodes;
    let definition = serde_json::from_value(numbered(1)).unwrap();
    for subject in ["google/type/date.proto", "a b+c?d#e%2F\\ü", "%2e", "versions"] {
        assert_eq!(a.0.register(subject, &definition, false).await, Ok(1));
        assert_eq!(a.0.version(subject, Version::Latest, false).await.unwrap().subject, subject);
        assert_eq!(a.0.look_up(subject, &definition, true).await.unwrap().version, 1);
        assert_eq!(a.0.check(subject, None, &definition).await, Ok(Vec::new()));
    }
    assert_eq!(a.0.cluster_id().await, Ok(Some("c1".to_owned())));
}
