//! Concurrent registrations and deletions on three nodes, with faults.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::{Cluster, numbered};

#[tokio::test]
async fn an_id_names_one_schema_forever_and_a_schema_has_one_id_at_a_time() {
    join_all((0..8).map(run)).await;
}

#[tokio::test]
async fn a_text_that_numbers_messages_differently_gets_its_own_id_unless_that_stops_a_producer() {
    let cluster = Cluster::new();
    let node = &cluster.nodes[0];
    let body = |map: &str| json!({"schemaType": "PROTOBUF", "schema": format!("syntax = 'proto3'; message E {{ {map} message A {{}} }}")});
    let generated =
        body("repeated MEntry m = 1; message MEntry { option map_entry = true; bool key = 1; bool value = 2; }");
    for subject in ["open", "closed", "newer"] {
        assert_eq!(node.register(subject, body("map<bool, bool> m = 1;")).await, Ok(1));
    }
    assert_eq!(node.send("POST subjects/open", generated.clone()).await.unwrap()["id"], 1);
    assert_eq!(node.register("open", generated.clone()).await, Ok(2));
    assert_eq!(node.send("POST subjects/open", generated.clone()).await.unwrap()["id"], 2);
    node.set("mode/closed", "mode", "READONLY").await;
    node.register("newer", body("map<bool, bool> m = 1; bool b = 2;")).await.unwrap();
    for subject in ["closed", "newer"] {
        assert_eq!(node.register(subject, generated.clone()).await, Ok(1));
    }
}

async fn run(seed: u64) {
    let Cluster { store, nodes, .. } = Cluster::new();
    let mut random = StdRng::seed_from_u64(seed);
    let mut schema_of_id = BTreeMap::new();
    for _ in 0..10 {
        store.with(|state| match random.random_range(0..5) {
            0 => (state.lost_replies, state.hides_lost_changes) = (2, random.random()),
            1 => state.epoch += 1,
            2 => state.log.clear(),
            _ => {}
        });
        let mut pick = |count: usize| random.random_range(0..count);
        let requests: Vec<_> =
            (0..12).map(|_| (&nodes[pick(3)], format!("s{}", pick(6)), pick(20), pick(5) == 0)).collect();
        let answers = join_all(requests.into_iter().map(|(node, subject, number, is_deletion)| async move {
            if is_deletion {
                assert!(matches!(node.purge(&subject).await, Ok(_) | Err(40401 | 40404 | 40405)), "seed {seed}");
                return None;
            }
            Some((node.register(&subject, numbered(number)).await.unwrap(), number))
        }));
        for (id, number) in answers.await.into_iter().flatten() {
            assert_eq!(*schema_of_id.entry(id).or_insert(number), number, "seed {seed}, id {id}");
        }
        let lists = join_all(nodes.iter().map(|node| node.ask("GET schemas?deleted=true"))).await;
        assert!(lists.iter().all(|list| *list == lists[0]), "seed {seed}");
        let mut id_of_schema = BTreeMap::new();
        for listed in lists[0].as_ref().unwrap().as_array().unwrap() {
            let (id, text) = (listed["id"].as_i64().unwrap(), listed["schema"].as_str().unwrap());
            assert_eq!(*id_of_schema.entry(text).or_insert(id), id, "seed {seed}");
            let schema: Value = serde_json::from_str(text).unwrap();
            assert_eq!(schema["fields"][0]["name"], format!("f{}", schema_of_id[&id]), "seed {seed}");
        }
        let stored = store.with(|state| state.entries.keys().filter(|key| key.0 == 2).count());
        assert_eq!(stored, id_of_schema.len(), "seed {seed}: a schema outlived its last version");
    }
}
