//! Importing from a registry that behaves like other implementations.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::{StatusCode, Uri};
use axum::{Json, Router};
use serde_json::{Value, json};
use thalweg_schema_registry::client::import::Import;
use thalweg_schema_registry::client::{Client, Options};

use crate::{Cluster, numbered, with};

/// Lists two subjects at a time, limits the rate once, and has features that ours lacks.
async fn outside_registry() -> Client {
    let has_limited = Arc::new(AtomicBool::new(false));
    let answer = move |uri: Uri| async move {
        let path: Vec<&str> = uri.path().split('/').skip(1).collect();
        let offset = uri.query().and_then(|query| query.split_once("offset=")?.1.parse().ok()).unwrap_or(0);
        let version = |subject: &str, id: usize, more: Value| {
            with(
                with(numbered(id), json!({"subject": subject, "version": 7, "id": id, "metadata": {"tags": {}}})),
                more,
            )
        };
        let refusal = |status: StatusCode| (status, Json(json!({"error_code": status.as_u16(), "message": "no"})));
        let body = match path[..] {
            ["subjects"] => [":.eu:a", "bad", "plain", "ruled", "xml"].into_iter().skip(offset).take(2).collect(),
            ["subjects", _, "versions"] if !has_limited.swap(true, Ordering::Relaxed) => {
                return refusal(StatusCode::TOO_MANY_REQUESTS);
            }
            ["subjects", _, "versions"] => json!([7]),
            ["subjects", "bad", ..] => version("bad", 10, json!({"schema": "{"})),
            ["subjects", "plain", ..] => version("plain", 20, json!({})),
            ["subjects", "ruled", ..] => version("ruled", 30, json!({"ruleSet": {"domainRules": [{"name": "r"}]}})),
            ["subjects", "xml", ..] => version("xml", 40, json!({"schemaType": "XSD"})),
            ["config"] => json!({"compatibilityLevel": "FULL"}),
            ["config", "ruled"] => return refusal(StatusCode::FORBIDDEN),
            _ => return refusal(StatusCode::NOT_FOUND),
        };
        (StatusCode::OK, Json(body))
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());
    Client::new(&url, Options::default()).unwrap()
}

#[tokio::test]
async fn an_import_lists_unsupported_items_and_copies_the_rest() {
    let cluster = Cluster::new();
    let target = &cluster.nodes[0];
    let import = Import::new(outside_registry().await, target.0.clone());
    let plan = import.plan().await.unwrap();
    let expected = [
        ("the context .eu", true),
        ("the rule set of version 7 of ruled", false),
        ("version 7 of xml", true),
        ("the settings of subject ruled", false),
        ("version 7 of bad (id 10)", true),
    ];
    assert_eq!(plan.omissions.len(), expected.len(), "{:?}", plan.omissions);
    for (omission, (start, is_schema)) in plan.omissions.iter().zip(expected) {
        assert!(omission.message.starts_with(start) && omission.is_schema == is_schema, "{omission:?}");
    }
    assert_eq!(import.apply(&plan, false, pending()).await.copied_count, 2);
    assert_eq!(target.ask("GET subjects/ruled/versions/7").await.unwrap()["id"], 30);
    assert_eq!(target.ask("GET config").await, Ok(json!({"compatibilityLevel": "FULL"})));
}

#[tokio::test]
async fn modes_are_restored_after_a_stop_and_after_a_refusal() {
    let (old, new) = (Cluster::new(), Cluster::new());
    let (source, target) = (&old.nodes[0], &new.nodes[0]);
    source.register("a", numbered(1)).await.unwrap();
    source.register("b", numbered(2)).await.unwrap();
    target.set("mode/a", "mode", "READWRITE").await;
    let import = Import::new(source.0.clone(), target.0.clone());
    let run = async |is_stopped: bool| {
        let plan = import.plan().await.unwrap();
        let outcome = import
            .apply(&plan, false, async {
                if !is_stopped {
                    pending::<()>().await
                }
            })
            .await;
        for request in ["GET mode", "GET mode/a"] {
            assert_eq!(target.ask(request).await, Ok(json!({"mode": "READWRITE"})));
        }
        (outcome.is_stopped, outcome.copied_count, outcome.omissions.len())
    };
    assert_eq!(run(true).await, (true, 0, 0));
    assert_eq!(target.register("local", numbered(3)).await, Ok(20_001), "the source's ids stay free");
    new.store.with(|state| state.refused_subject = Some("b".to_owned()));
    assert_eq!(run(false).await, (false, 1, 1));
    new.store.with(|state| state.refused_subject = None);
    // As a killed import leaves it.
    target.set("mode/a?force=true", "mode", "IMPORT").await;
    assert_eq!(run(false).await, (false, 1, 0));
}
