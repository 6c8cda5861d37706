//! Versions, levels, deletions, references and modes. Consecutive requests go to different nodes.

use serde_json::json;

use crate::{Cluster, numbered, record, with, wrapper};

#[tokio::test]
async fn a_schema_has_one_id_in_any_subject_and_layout() {
    let [a, b, c] = Cluster::new().nodes;
    assert_eq!(a.register("s", numbered(1)).await, Ok(1));
    assert_eq!(b.register("s", numbered(2)).await, Ok(2));
    let spaced = json!({"schema": numbered(1)["schema"].as_str().unwrap().replace(',', " ,\n")});
    assert_eq!(c.register("s", spaced.clone()).await, Ok(1));
    assert_eq!(c.register("t", spaced.clone()).await, Ok(1));
    let found = a.send("POST subjects/s", spaced).await.unwrap();
    assert_eq!(found, json!({"subject": "s", "version": 1, "id": 1, "schema": found["schema"], "guid": found["guid"]}));
    assert_eq!(b.ask("GET schemas/ids/1").await, Ok(json!({"schema": found["schema"], "guid": found["guid"]})));
    for (request, expected) in [
        ("GET subjects", json!(["s", "t"])),
        ("GET subjects?subjectPrefix=t", json!(["t"])),
        ("GET subjects?subjectPrefix=:*:&offset=1&limit=-1", json!(["t"])),
        ("GET subjects?limit=1", json!(["s"])),
        ("GET subjects/s/versions", json!([1, 2])),
        ("GET contexts/:.:/subjects/:.:t/versions", json!([1])),
        ("GET schemas/ids/1/subjects", json!(["s", "t"])),
        ("GET schemas/ids/2/versions", json!([{"subject": "s", "version": 2}])),
        ("GET schemas/types", json!(["AVRO", "PROTOBUF", "JSON"])),
    ] {
        assert_eq!(a.ask(request).await, Ok(expected), "{request}");
    }
    assert_eq!(a.ask("GET subjects/s/versions/-1/schema").await.unwrap()["fields"][0]["name"], "f2");
    let latest = b.ask("GET schemas?latestOnly=true").await.unwrap();
    assert_eq!(latest.as_array().unwrap().iter().map(|item| &item["id"]).collect::<Vec<_>>(), [2, 1]);
    for (request, code) in [
        ("GET subjects/u/versions", 40401),
        ("GET subjects/s/versions/3", 40402),
        ("GET schemas/ids/3", 40403),
        ("GET subjects/s/versions/0", 42202),
        ("GET config/s", 40408),
        ("GET mode/s", 40409),
        ("DELETE config/s", 40401),
    ] {
        assert_eq!(c.ask(request).await, Err(code), "{request}");
    }
    assert_eq!(c.send("POST subjects/t", numbered(2)).await, Err(40403));
    assert_eq!(c.register("t", json!({"schema": "{"})).await, Err(42201));
}

#[tokio::test]
async fn each_level_compares_its_versions_in_its_directions() {
    let [a, b, c] = Cluster::new().nodes;
    // Version 1 has no default for x, and version 2 none for y.
    let history = [record(&["x", "y?"]), record(&["y", "z?"])];
    // The new schema fails against: nothing; 2 backward; 2 forward; only 1 backward; only 1 forward.
    let candidates = [&["x?", "y?"][..], &["x", "y?", "n?"], &["x?"], &["x?", "y?", "z"], &["y?"]];
    for (level, accepted) in [
        ("NONE", [true; 5]),
        ("BACKWARD", [true, false, true, true, true]),
        ("BACKWARD_TRANSITIVE", [true, false, true, false, true]),
        ("FORWARD", [true, true, false, true, true]),
        ("FORWARD_TRANSITIVE", [true, true, false, true, false]),
        ("FULL", [true, false, false, true, true]),
        ("FULL_TRANSITIVE", [true, false, false, false, false]),
    ] {
        for (index, (fields, is_accepted)) in candidates.into_iter().zip(accepted).enumerate() {
            let subject = format!("{level}{index}");
            a.set(&format!("config/{subject}"), "compatibility", "NONE").await;
            for schema in &history {
                a.register(&subject, schema.clone()).await.unwrap();
            }
            a.set(&format!("config/{subject}"), "compatibility", level).await;
            let verdict = b.send(&format!("POST compatibility/subjects/{subject}/versions"), record(fields)).await;
            assert_eq!(verdict, Ok(json!({"is_compatible": is_accepted})), "{subject}");
            assert_eq!(c.register(&subject, record(fields)).await.err(), (!is_accepted).then_some(409), "{subject}");
        }
    }
}

#[tokio::test]
async fn a_scale_does_not_change_through_a_version_without_it() {
    let [a, b, _] = Cluster::new().nodes;
    let decimal = |scale: u32| json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale});
    let version = |doc: &str, kind: serde_json::Value| {
        let fields = json!([{"name": "price", "type": kind}]);
        json!({"schema": json!({"type": "record", "name": "R", "doc": doc, "fields": fields}).to_string()})
    };
    a.register("s", version("1", decimal(2))).await.unwrap();
    b.register("s", version("2", json!("bytes"))).await.unwrap();
    let (_, message) = a.call("POST subjects/s/versions", Some(version("3", decimal(4)))).await.unwrap_err();
    assert!(message.contains("version 1 (writer): DECIMAL_SCALE_CHANGED at R.price"), "{message}");
    b.register("s", version("3", decimal(2))).await.unwrap();

    // A change that was admitted once does not refuse the versions after it.
    a.set("config/s", "compatibility", "NONE").await;
    a.register("s", version("4", decimal(4))).await.unwrap();
    a.set("config/s", "compatibility", "BACKWARD").await;
    b.register("s", version("5", json!("bytes"))).await.unwrap();
    assert_eq!(a.register("s", version("6", decimal(2))).await, Err(409));
    b.register("s", version("6", decimal(4))).await.unwrap();
}

#[tokio::test]
async fn a_refusal_names_the_version_the_reader_the_field_and_the_rule() {
    let [a, b, _] = Cluster::new().nodes;
    a.register("s", record(&["x"])).await.unwrap();
    a.set("config", "compatibility", "FULL").await;
    let (_, message) = b.call("POST subjects/s/versions", Some(record(&["y"]))).await.unwrap_err();
    let verdict = b.send("POST compatibility/subjects/s/versions/1?verbose=True", record(&["y"])).await.unwrap();
    for (index, start) in [
        "The new schema (reader) cannot read records of version 1 (writer): READER_FIELD_MISSING_DEFAULT_VALUE at R.y",
        "Version 1 (reader) cannot read records of the new schema (writer): READER_FIELD_MISSING_DEFAULT_VALUE at R.x",
    ]
    .into_iter()
    .enumerate()
    {
        assert!(message.contains(start), "{message}");
        assert!(verdict["messages"][index].as_str().unwrap().starts_with(start), "{verdict}");
    }
    let first = b.send("POST compatibility/subjects/new/versions/latest", record(&["y"])).await;
    assert_eq!(first, Ok(json!({"is_compatible": true})));
    assert_eq!(b.send("POST compatibility/subjects/s/versions/2", record(&["y"])).await, Err(40402));
}

#[tokio::test]
async fn deletion_is_soft_first_and_never_frees_an_id() {
    let Cluster { nodes: [a, b, c], store, .. } = Cluster::new();
    for (subject, number) in [("s", 1), ("s", 2), ("t", 1)] {
        a.register(subject, numbered(number)).await.unwrap();
    }
    a.set("config/s", "compatibility", "FULL").await;
    for (node, request, expected) in [
        (&b, "DELETE subjects/s/versions/2?permanent=true", Err(40407)),
        (&b, "DELETE subjects/s?permanent=true", Err(40405)),
        (&c, "DELETE subjects/s/versions/latest", Ok(json!(2))),
        (&a, "DELETE subjects/s/versions/2", Err(40406)),
        (&a, "GET subjects/s/versions/2", Err(40402)),
        (&b, "GET subjects/s/versions?deletedOnly=true", Ok(json!([2]))),
        (&b, "GET schemas/ids/2/subjects", Ok(json!([]))),
        (&b, "GET schemas/ids/2/subjects?deleted=true", Ok(json!(["s"]))),
    ] {
        assert_eq!(node.ask(request).await, expected, "{request}");
    }
    assert_eq!(a.send("POST subjects/s", numbered(2)).await, Err(40403));
    assert_eq!(a.send("POST subjects/s?deleted=true", numbered(2)).await.unwrap()["deleted"], true);
    assert_eq!(a.register("s", numbered(2)).await, Ok(2));
    for (node, request, expected) in [
        (&b, "DELETE subjects/s", Ok(json!([1, 3]))),
        (&c, "DELETE subjects/s", Err(40404)),
        (&a, "GET subjects", Ok(json!(["t"]))),
        (&a, "GET subjects?deleted=true", Ok(json!(["s", "t"]))),
        (&a, "GET subjects/s/versions/latest", Err(40401)),
        (&c, "DELETE subjects/s?permanent=true", Ok(json!([1, 2, 3]))),
        (&c, "GET schemas/ids/2", Err(40403)),
        (&c, "GET config/s", Err(40408)),
    ] {
        assert_eq!(node.ask(request).await, expected, "{request}");
    }
    assert_eq!(store.with(|state| state.entries.len()), 2, "only the version of t and its schema remain");
    assert_eq!(c.register("s", numbered(2)).await, Ok(3));
}

#[tokio::test]
async fn a_referenced_version_outlives_its_referrers() {
    let [a, b, c] = Cluster::new().nodes;
    assert_eq!(a.register("outer", wrapper("W", "R", "inner")).await, Err(42201));
    b.register("inner", record(&["x"])).await.unwrap();
    let mut latest = wrapper("W", "R", "inner");
    latest["references"][0]["version"] = json!(-1);
    assert_eq!(a.register("outer", latest).await, Ok(2));
    assert_eq!(b.ask("GET schemas/ids/2").await.unwrap()["references"][0]["version"], 1);
    assert_eq!(c.ask("GET subjects/inner/versions/1/referencedby").await, Ok(json!([2])));
    assert_eq!(c.ask("DELETE subjects/inner").await, Err(42206));
    a.ask("DELETE subjects/outer").await.unwrap();
    assert_eq!(b.ask("DELETE subjects/inner/versions/1").await, Ok(json!(1)));
    assert_eq!(b.register("other", wrapper("V", "R", "inner")).await, Err(42201));
    assert_eq!(c.ask("DELETE subjects/inner?permanent=true").await, Err(42206));
    a.ask("DELETE subjects/outer?permanent=true").await.unwrap();
    assert_eq!(b.ask("DELETE subjects/inner?permanent=true").await, Ok(json!([1])));

    a.set("config", "compatibility", "NONE").await;
    a.register("own", record(&["x"])).await.unwrap();
    a.register("own", wrapper("W", "R", "own")).await.unwrap();
    assert_eq!(b.ask("DELETE subjects/own/versions/1").await, Err(42206));
    assert_eq!(c.purge("own").await, Ok(json!([1, 2])));
}

#[tokio::test]
async fn read_only_modes_refuse_changes_but_not_known_schemas() {
    let [a, b, c] = Cluster::new().nodes;
    a.register("s", numbered(1)).await.unwrap();
    a.set("mode/t", "mode", "READWRITE").await;
    b.set("mode", "mode", "READONLY").await;
    assert_eq!(c.register("s", numbered(1)).await, Ok(1));
    assert_eq!(a.register("s", numbered(2)).await, Err(42205));
    assert_eq!(a.ask("DELETE subjects/s").await, Err(42205));
    assert_eq!(a.send("PUT config/s", json!({"compatibility": "NONE"})).await, Err(42205));
    assert_eq!(c.register("t", numbered(2)).await, Ok(2));
    b.set("mode", "mode", "READONLY_OVERRIDE").await;
    assert_eq!(c.register("t", numbered(3)).await, Err(42205));
    assert_eq!(a.ask("GET mode/t?defaultToGlobal=true").await, Ok(json!({"mode": "READONLY_OVERRIDE"})));
    assert_eq!(a.ask("DELETE mode").await, Ok(json!({"mode": "READONLY_OVERRIDE"})));
    assert_eq!(c.register("s", numbered(3)).await, Ok(3));
}

#[tokio::test]
async fn an_import_keeps_ids_and_versions_and_overwrites_nothing() {
    let [a, b, c] = Cluster::new().nodes;
    let at = |fields: &[&str], id: i32, version: i32| with(record(fields), json!({"id": id, "version": version}));
    assert_eq!(a.register("s", at(&["x"], 50, 7)).await, Err(42205));
    a.register("t", numbered(1)).await.unwrap();
    assert_eq!(b.send("PUT mode", json!({"mode": "IMPORT"})).await, Err(42205));
    b.set("mode?force=true", "mode", "IMPORT").await;
    for (body, expected) in [
        (at(&["x"], 50, 7), Ok(50)),
        (at(&["x"], 50, 7), Ok(50)),
        (at(&["x"], 50, 8), Ok(50)),
        (at(&["x"], 40, 9), Ok(40)),
        (at(&["incompatible"], 30, 2), Ok(30)),
        (at(&["y"], 50, 10), Err(42205)),
        (at(&["y"], 60, 7), Err(42205)),
        (record(&["y"]), Err(42205)),
    ] {
        assert_eq!(c.register("s", body.clone()).await, expected, "{body}");
    }
    assert_eq!(a.ask("GET subjects/s/versions").await, Ok(json!([2, 7, 8, 9])));
    b.set("mode/last", "mode", "IMPORT").await;
    b.set("mode", "mode", "READWRITE").await;
    assert_eq!(a.register("u", numbered(2)).await, Ok(51));
    assert_eq!(a.register("last", at(&["z"], 2_000_000_001, 1)).await, Err(42205));
    assert_eq!(a.register("last", at(&["z"], 2_000_000_000, 1)).await, Ok(2_000_000_000));
    assert_eq!(b.register("u", numbered(3)).await, Ok(2_000_000_001));
    assert_eq!(a.register("last", with(numbered(3), json!({"id": 2_000_000_001}))).await, Ok(2_000_000_001));
}

#[tokio::test]
async fn a_normalized_text_and_a_descriptor_find_their_schema() {
    let [a, b, _] = Cluster::new().nodes;
    let json = |text: &str| json!({"schemaType": "JSON", "schema": text});
    let (one, other) = (r#"{"type":"object","title":"t"}"#, r#"{"title":"t","type":"object"}"#);
    let id = a.send("POST subjects/j/versions?normalize=true", json(one)).await.unwrap();
    assert_eq!(a.send("PUT config", json!({"normalize": true})).await, Ok(json!({"normalize": true})));
    assert_eq!(b.send("POST subjects/k/versions", json(other)).await, Ok(id));

    let proto = |text: &str| json!({"schemaType": "PROTOBUF", "schema": text});
    let id = a.register("p", proto("syntax = \"proto3\"; message M { int32 x = 1; }")).await.unwrap();
    let serialized = b.ask(&format!("GET schemas/ids/{id}?format=serialized")).await.unwrap();
    assert!(!serialized["schema"].as_str().unwrap().contains(' '));
    assert_eq!(b.register("q", serialized).await, Ok(id));
    assert!(b.ask("GET subjects/q/versions/1").await.unwrap()["schema"].as_str().unwrap().contains("message M"));
}
