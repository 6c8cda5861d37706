//! Three registries on one store in memory.

mod access;
mod cluster;
mod guids;
mod http;
mod ids;
mod import;
mod link;
mod resolver;
mod rules;
mod store;

use std::sync::Arc;

use axum::http::Method;
use serde_json::{Value, json};
use thalweg_schema_registry::client::{Client, Error};
use thalweg_schema_registry::{Registry, Unrestricted};

use self::store::MemoryStore;

struct Cluster {
    store: MemoryStore,
    registries: [Registry; 3],
    nodes: [Node; 3],
}

impl Cluster {
    fn new() -> Cluster {
        let store = MemoryStore::default();
        let registries = [0, 1, 2].map(|_| Registry::new(Arc::new(store.clone()), Arc::new(|| Some("c1".to_owned()))));
        let nodes =
            registries.each_ref().map(|registry| Node(Client::local(registry, Arc::new(Unrestricted::default()))));
        Cluster { store, registries, nodes }
    }
}

#[derive(Clone)]
struct Node(Client);

/// The body, or the `error_code`.
type Answer = Result<Value, u32>;

impl Node {
    /// `request` looks like `GET subjects?deleted=true`.
    async fn call(&self, request: &str, body: Option<Value>) -> Result<Value, (u32, String)> {
        let (method, target) = request.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let path: Vec<&str> = path.split('/').collect();
        let query: Vec<(&str, &str)> = query.split('&').filter_map(|pair| pair.split_once('=')).collect();
        match self.0.call(method.parse::<Method>().unwrap(), &path, &query, body.as_ref()).await {
            Ok(value) => Ok(value),
            Err(Error::Refused { code, message, .. }) => Err((code, message)),
            Err(error) => panic!("{request}: {error}"),
        }
    }

    async fn ask(&self, request: &str) -> Answer {
        self.call(request, None).await.map_err(|(code, _)| code)
    }

    async fn send(&self, request: &str, body: Value) -> Answer {
        self.call(request, Some(body)).await.map_err(|(code, _)| code)
    }

    /// Returns the id.
    async fn register(&self, subject: &str, body: Value) -> Result<i64, u32> {
        Ok(self.send(&format!("POST subjects/{subject}/versions"), body).await?["id"].as_i64().unwrap())
    }

    async fn set(&self, path: &str, field: &str, value: &str) {
        assert_eq!(self.send(&format!("PUT {path}"), json!({field: value})).await, Ok(json!({field: value})));
    }

    async fn purge(&self, path: &str) -> Answer {
        self.ask(&format!("DELETE subjects/{path}")).await?;
        self.ask(&format!("DELETE subjects/{path}?permanent=true")).await
    }
}

/// A record of integers. A name that ends with `?` has a default.
fn record(fields: &[&str]) -> Value {
    let field = |name: &&str| match name.strip_suffix('?') {
        Some(name) => json!({"name": name, "type": "int", "default": 0}),
        None => json!({"name": name, "type": "int"}),
    };
    let fields: Vec<Value> = fields.iter().map(field).collect();
    json!({"schema": json!({"type": "record", "name": "R", "fields": fields}).to_string()})
}

/// Schemas of different numbers differ, and are fully compatible.
fn numbered(number: usize) -> Value {
    record(&[&format!("f{number}?")])
}

/// The record `name` with one field of the record `inner`, which is version 1 of `subject`.
fn wrapper(name: &str, inner: &str, subject: &str) -> Value {
    let schema = json!({"type": "record", "name": name, "fields": [{"name": "inner", "type": inner}]});
    json!({"schema": schema.to_string(), "references": [{"name": inner, "subject": subject, "version": 1}]})
}

fn with(mut body: Value, more: Value) -> Value {
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}
