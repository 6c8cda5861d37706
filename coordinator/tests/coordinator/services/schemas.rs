//! The `Schemas` service.

use thalweg_proto::v1::schemas_client::SchemasClient;

use super::*;

fn schema(id: i32) -> SchemaEntry {
    let (text, digest) = (vec![b'x'; 200_000].into(), vec![1; 32].into());
    let schema = SchemaRecord { id, text, digest, ..Default::default() };
    SchemaEntry { kind: Some(schema_entry::Kind::Schema(schema)), is_removed: false }
}

/// Skips heartbeats.
async fn next(updates: &mut tonic::Streaming<SchemaUpdate>) -> SchemaUpdate {
    within("an update", async {
        loop {
            let update = updates.message().await.unwrap().unwrap();
            if !update.entries.is_empty() {
                return update;
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_follower_gets_each_change_or_else_the_whole_registry_in_parts() {
    let store = Arc::new(MemStore::default());
    let (coordinator, channel) = start_with(&store, config()).await;
    let (mut client, start) = (SchemasClient::new(channel), SchemaPosition::default());
    let mut live = client.follow(start).await.unwrap().into_inner();
    assert_eq!(live.message().await.unwrap(), Some(SchemaUpdate { position: Some(start), ..Default::default() }));

    let change =
        SchemaChange { expected: Some(start), nonce: 7, last_id: None, entries: (1..=3).map(schema).collect() };
    let position = Some(SchemaPosition { revision: 1, nonce: 7 });
    for (nonce, is_applied) in [(7, true), (7, true), (8, false)] {
        let result = client.change(SchemaChange { nonce, ..change.clone() }).await.unwrap().into_inner();
        assert_eq!(result, SchemaChangeResult { error: None, is_applied, position });
    }
    let update = SchemaUpdate { is_reset: false, entries: change.entries, position, last_id: 3 };
    assert!(next(&mut live).await == update);
    assert!(next(client.follow(start).await.unwrap().get_mut()).await == update);

    coordinator.shutdown().await;
    within("the updates to end", async {
        while let Ok(Some(heartbeat)) = live.message().await {
            assert!(heartbeat.entries.is_empty());
        }
    })
    .await;
    let (coordinator, channel) = start_with(&store, config()).await;
    let mut client = SchemasClient::new(channel);
    assert_eq!(Some(client.read_position(ReadSchemaPositionRequest {}).await.unwrap().into_inner()), position);
    let mut whole = client.follow(start).await.unwrap().into_inner();
    let parts = [next(&mut whole).await, next(&mut whole).await];
    let shapes = parts.map(|part| (part.is_reset, part.entries.len(), part.position, part.last_id));
    assert_eq!(shapes, [(true, 2, None, 0), (false, 1, position, 3)]);
    coordinator.shutdown().await;
}
