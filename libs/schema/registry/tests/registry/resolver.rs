//! The client's cache of parsed schemas.

use serde_json::json;
use thalweg_schema::Frame;
use thalweg_schema_registry::Operation;
use thalweg_schema_registry::client::{Decoded, Resolver};

use crate::access::limited;
use crate::{Cluster, numbered, record, wrapper};

#[tokio::test]
async fn records_decode_through_shared_references_and_bad_ones_stay_raw() {
    let cluster = Cluster::new();
    let admin = &cluster.nodes[0];
    admin.register("base", record(&["x"])).await.unwrap();
    admin.register("left", wrapper("L", "R", "base")).await.unwrap();
    admin.register("right", wrapper("M", "R", "base")).await.unwrap();
    let fields = json!([{"name": "l", "type": "L"}, {"name": "m", "type": "M"}]);
    let top = json!({
        "schema": json!({"type": "record", "name": "T", "fields": fields}).to_string(),
        "references": [{"name": "L", "subject": "left", "version": 1}, {"name": "M", "subject": "right", "version": 1}],
    });
    assert_eq!(admin.register("own", top).await, Ok(4));
    assert_eq!(admin.register("secret", numbered(1)).await, Ok(5));
    for subject in ["own", "left"] {
        admin.ask(&format!("DELETE subjects/{subject}")).await.unwrap();
    }

    let resolver = Resolver::new(limited(&cluster, &[Operation::Read]).0);
    let decode = async |id: i32, payload: &[u8]| resolver.decode(&Frame::new(id, payload).to_bytes()).await;
    let mut responses = Vec::new();
    for _ in 0..2 {
        let json = r#"{"l":{"inner":{"x":1}},"m":{"inner":{"x":2}}}"#.to_owned();
        assert_eq!(decode(4, &[2, 4]).await, Ok(Decoded::Json { id: 4, json }));
        for (id, part) in [(4, "do not fit"), (5, "may not read"), (6, "no schema"), (-1, "not a schema id")] {
            let decoded = decode(id, &[2]).await;
            assert!(matches!(&decoded, Ok(Decoded::Raw { reason, .. }) if reason.contains(part)), "{decoded:?}");
        }
        responses.push(cluster.registries[1].metrics().unwrap().responses);
    }
    assert_eq!(responses[1][0], 4, "each schema is fetched once");
    assert_eq!(resolver.decode(b"text").await, Ok(Decoded::Unframed));

    cluster.registries[2].stop();
    let resolver = Resolver::new(cluster.nodes[2].0.clone());
    assert!(resolver.decode(&Frame::new(4, &[2, 4]).to_bytes()).await.is_err());
}
