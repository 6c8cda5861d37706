//! `thalweg export --decode`: typed columns across versions, and no record dropped.

use std::fs::{self, File};
use std::net::TcpListener;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parquet::file::reader::{FileReader, SerializedFileReader};
use serde_json::{Value, json};
use thalweg_schema::Format;
use thalweg_schema::naming::Guid;
use thalweg_schema_registry::client::{Client, Definition, Options};
use thalweg_tests::registry::until_served;
use thalweg_tests::{Cli, Node};

pub(crate) struct Topic {
    pub node: Node,
    pub cli: Cli,
}

impl Topic {
    pub(crate) fn new() -> Topic {
        let node = Node::start_with_registry(&[]);
        let cli = Cli::at(node.addr());
        cli.ok("topic create t -p 1");
        Topic { node, cli }
    }

    pub(crate) fn register(&self, subject: &str, format: Format, text: &str) -> i32 {
        let client = Client::new(&self.node.registry_url(), Options::default()).unwrap();
        let definition = Definition::new(format, text, Vec::new());
        tokio::runtime::Runtime::new().unwrap().block_on(client.register(subject, &definition, false)).unwrap()
    }

    pub(crate) fn produce(&self, records: &[[Option<Vec<u8>>; 2]]) {
        let line = |record: &[Option<Vec<u8>>; 2]| {
            let [key, value] = record.each_ref().map(|bytes| bytes.as_ref().map(|bytes| STANDARD.encode(bytes)));
            json!({ "key_base64": key, "payload": null, "payload_base64": value }).to_string() + "\n"
        };
        let path = self.cli.home().join("input.ndjson");
        fs::write(&path, records.iter().map(line).collect::<String>()).unwrap();
        self.cli.ok(&format!("topic produce t --from-export {}", path.display()));
    }

    /// `name` is that of the group and of the directory.
    fn export(&self, name: &str, words: &str) -> String {
        format!("export t -G {name} --dir {} {words}", self.cli.home().join(name).display()).trim_end().to_owned()
    }

    pub(crate) fn decode(&self, name: &str, words: &str) -> String {
        self.export(name, &format!("--decode --schema-registry {} {words}", self.node.registry_url()))
    }
}

pub(crate) fn framed(id: i32, payload: &[u8]) -> Option<Vec<u8>> {
    Some([&[0], &id.to_be_bytes()[..], payload].concat())
}

/// A top-level column of the files in `paths`, as the parquet crate prints its cells.
pub(crate) fn column(paths: &str, name: &str) -> Vec<String> {
    let rows = paths.lines().flat_map(|path| {
        let file = SerializedFileReader::new(File::open(path).unwrap()).unwrap();
        file.get_row_iter(None).unwrap().map(Result::unwrap).collect::<Vec<_>>()
    });
    rows.map(|row| row.get_column_iter().find(|(found, _)| *found == name).expect(name).1.to_string()).collect()
}

const ORDER_1: &str = r#"{"type":"record","name":"Order","fields":[
    {"name":"id","type":"int"},
    {"name":"tags","type":{"type":"array","items":"string"}}]}"#;
const ORDER_2: &str = r#"{"type":"record","name":"Order","fields":[
    {"name":"number","type":"long","aliases":["id"]},
    {"name":"unit","type":"string","default":"kg"},
    {"name":"prices","default":{},"type":{"type":"map","values":
        {"type":"bytes","logicalType":"decimal","precision":20,"scale":2}}}]}"#;

#[test]
fn an_evolved_topic_has_one_set_of_columns_and_keeps_every_record() {
    let topic = Topic::new();
    let key = topic.register("t-key", Format::Avro, r#""string""#);
    let [old, new] = [ORDER_1, ORDER_2].map(|text| topic.register("t-value", Format::Avro, text));
    let other = topic.register("other", Format::Avro, r#""boolean""#);
    topic.produce(&[
        [framed(key, b"\x02k"), framed(old, b"\x02\x04\x02a\x02b\0")],
        [None, framed(new, b"\x04\x02g\x02\x02x\x04\xfe\xd3\0")],
        [framed(key, b"\x02k"), None],
        [None, framed(other, b"\x01")],
        [None, framed(new, b"\x04\x02")],
        [None, framed(999, b"")],
        [None, Some(b"x".to_vec())],
    ]);
    for (name, words, file_count) in [("one", "", 1), ("each", "--max-file-bytes 1", 7)] {
        let ran = topic.cli.ok(&topic.decode(name, words));
        assert_eq!(ran.out.lines().count(), file_count);
        assert!(ran.err.contains("1 record(s) do not fit") && ran.err.contains("3 record(s) could not"), "{ran:?}");
        let column = |name: &str| column(&ran.out, name);
        assert_eq!(column("key")[..3], ["\"k\"", "null", "\"k\""]);
        let first = r#"{number: 1, tags: ["a", "b"], unit: "kg", prices: {}}"#;
        let second = r#"{number: 2, tags: null, unit: "g", prices: {"x" -> -3.01}}"#;
        assert_eq!(column("value"), [first, second, "null", "null", "null", "null", "null"]);
        let ids = format!("{old} {new} null {other} {new} 999 null");
        assert_eq!(column("value_schema_id").join(" "), ids);
        assert_eq!(column("value_json")[2..5], ["null", "\"true\"", "null"]);
        let (raw, errors) = (column("value_raw"), column("value_error"));
        assert_eq!(raw[5..], ["[0, 0, 0, 3, 231]", "[120]"]);
        assert!(raw[..3].iter().chain(&errors[..3]).all(|cell| cell == "null"), "{raw:?} {errors:?}");
        for (error, reason) in errors[3..].iter().zip(["another subject", "do not fit", "id 999", "do not start"]) {
            assert!(error.contains(reason), "{error}");
        }
    }
    for (line, code, why) in [
        (topic.export("one", ""), 1, "add --decode"),
        (topic.decode("x", "--subject gone"), 3, "subject gone does not exist"),
        (topic.decode("x", "--message M"), 3, "Protobuf message M"),
        (topic.decode("x", "--subject other --format json"), 2, "Parquet columns"),
        (topic.export("x", &format!("--schema-registry {}", topic.node.registry_url())), 2, "need --decode"),
        (format!("topic produce t --from-export {}", topic.cli.home().join("one").display()), 1, "--decode"),
    ] {
        let ran = topic.cli.run(&line);
        assert!(ran.code == code && ran.err.contains(why), "{line}: {ran:?}");
    }
}

/// Goal: record name strategies and Protobuf files with several messages need no options.
#[test]
fn the_first_record_chooses_the_subject_and_the_message() {
    let topic = Topic::new();
    let (part, order) = ("message Part { string name = 1; }", "message Order { int32 id = 1; }");
    let file = |first: &str, second: &str| format!("syntax = \"proto3\"; package shop; {first} {second}");
    let old = topic.register("shop.Order", Format::Protobuf, &file(part, order));
    let new = topic.register("shop.Order", Format::Protobuf, &file(&order.replace("id", "number"), part));
    let key = Some(5_i64.to_be_bytes().to_vec());
    let values = [framed(old, b"\x02\x02\x08\x07"), framed(new, b"\0\x08\x09"), framed(old, b"\0\x0a\x01p")];
    topic.produce(&values.map(|value| [key.clone(), value]));
    let paths = topic.cli.ok(&topic.decode("orders", "")).out;
    assert_eq!(column(&paths, "value"), ["{number: 7}", "{number: 9}", "null"]);
    assert_eq!(column(&paths, "key")[0], "[0, 0, 0, 0, 0, 0, 0, 5]", "a number only looks framed");
    let paths = topic.cli.ok(&topic.decode("parts", "--message Part")).out;
    assert_eq!(column(&paths, "value"), ["null", "null", "{name: \"p\"}"]);
}

#[test]
fn an_export_stops_while_the_registry_is_unavailable_and_resumes_later() {
    let topic = Topic::new();
    let id = topic.register("t-value", Format::Avro, ORDER_1);
    topic.produce(&[[None, Some(b"text".to_vec())], [None, framed(id, b"\x02\0")]]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let broken = format!("--decode --schema-registry http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    let json = "--format json --max-file-bytes 1";
    let failed = topic.cli.run(&topic.export("parquet", &broken));
    assert!(failed.code != 0 && failed.out.is_empty() && failed.err.contains("schema registry"), "{failed:?}");
    let failed = topic.cli.run(&topic.export("json", &format!("{broken} {json}")));
    assert!(failed.code != 0 && failed.err.contains("schema registry"), "{failed:?}");

    assert_eq!(column(&topic.cli.ok(&topic.decode("parquet", "")).out, "offset"), ["0", "1"]);
    let paths = failed.out + &topic.cli.ok(&topic.decode("json", json)).out;
    let payload = |path| serde_json::from_slice::<Value>(&fs::read(path).unwrap()).unwrap()["payload"].take();
    assert_eq!(paths.lines().map(payload).collect::<Vec<_>>(), [json!("text"), json!({ "id": 1, "tags": [] })]);
}

#[test]
fn a_guid_in_a_header_names_the_schema_and_a_numeric_key_names_none() {
    let topic = Topic::new();
    let (id, url) = (topic.register("shop.Count", Format::Avro, r#""int""#), topic.node.registry_url());
    let (_, found) = until_served(&url, &format!("GET /schemas/ids/{id}"), "");
    let header = [&[1][..], &Guid::parse(found["guid"].as_str().unwrap()).unwrap().0[..]].concat();
    let line = json!({
        "key_base64": STANDARD.encode(framed(id, b"\x80\x80\x01").unwrap()),
        "payload": "\x0e",
        "headers": ["__value_schema_id", null],
        "headers_base64": [null, STANDARD.encode(header)],
    });
    topic.cli.ok_with("topic produce t --json", line.to_string().as_bytes());
    let paths = topic.cli.ok(&topic.decode("parquet", "")).out;
    assert_eq!(["key", "value"].map(|name| column(&paths, name).concat()), ["[0, 0, 0, 0, 1, 128, 128, 1]", "7"]);

    let consume = |flag: &str| topic.cli.ok(&format!("topic consume t -e --json {flag} --schema-registry {url}")).out;
    let exported = fs::read_to_string(topic.cli.ok(&topic.decode("json", "--format json")).out.trim()).unwrap();
    for (line, key) in [(exported, None), (consume("--decode"), None), (consume("--decode=key,value"), Some(8192))] {
        let shown: Value = serde_json::from_str(&line).unwrap();
        assert_eq!((shown["key"].as_i64(), shown["payload"].as_i64()), (key, Some(7)), "{line}");
    }
}

#[test]
fn plain_json_fills_the_columns_of_the_newest_version_that_it_fits() {
    let topic = Topic::new();
    let schema = |kind: &str| {
        json!({ "type": "object", "properties": { "id": { "type": kind } }, "additionalProperties": false }).to_string()
    };
    let [old, new] = ["integer", "number"].map(|kind| topic.register("t-value", Format::Json, &schema(kind)));
    let values = [r#"{"id": 1.5}"#, r#"{"id": 9007199254740993}"#, r#"{"id": "x"}"#, "{"];
    topic.produce(&values.map(|value| [None, Some(value.as_bytes().to_vec())]));

    let ran = topic.cli.ok(&topic.decode("out", ""));
    let column = |name: &str| column(&ran.out, name);
    assert_eq!(column("value"), [r#"{id: "1.5"}"#, r#"{id: "9007199254740993"}"#, "null", "null"]);
    assert_eq!(column("value_schema_id").join(" "), format!("{new} {old} null null"));
    assert_eq!(column("value_json")[2..], [r#""{"id":"x"}""#, "null"]);
    let errors = column("value_error");
    assert!(errors[2].contains("at id") && errors[3].contains("not JSON"), "{errors:?}");
}
