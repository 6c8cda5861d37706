//! The schema registry of a secured node.

use serde_json::{Value, json};
use thalweg_tests::node::free_addr;
use thalweg_tests::registry::{name_of, record};
use thalweg_tests::{Cli, Node, until};

use crate::secured::fixture::{Dev, curl};

#[test]
fn a_request_needs_tls_a_current_login_and_the_acl_of_its_topic() {
    let address = free_addr();
    let flags = format!(" --schema-registry {address} --set connection.failed.authentication.delay.ms=0");
    let dev = Dev::start(Cli::nowhere(), &flags);
    let (cli, dir) = (&dev.cli, &dev.dir);
    assert!(dev.banner.contains(&format!("  schema registry https://{address}")), "{:?}", dev.banner);
    let call = |login: &str, request: &str| {
        let (status, body) = curl(&format!("--cacert {dir}/ca.pem {login} https://{address}{request}"));
        (status, serde_json::from_str::<Value>(&body).unwrap_or_default())
    };
    let code = |login: &str, request: &str| call(login, request).1["error_code"].as_i64();
    dev.create_user("alice", "first");
    cli.ok(&format!("security issue --dir {dir} --client bob --out {dir}"));
    let (alice, bob) = ("-u alice:first", &format!("--cert {dir}/bob.pem"));

    assert_eq!(curl(&format!("{alice} http://{address}/config")).0, 400);
    assert_eq!([alice, bob].map(|login| call(login, "/config").0), [200; 2]);
    assert_eq!(call("", "/v1/metadata/id").0, 200);
    for login in ["", "-u alice:wrong", "-u nobody:first", "--oauth2-bearer token"] {
        assert_eq!(code(login, "/config"), Some(401), "{login}");
    }

    let register = |subject: &str| format!("/subjects/{subject}/versions --json {}", record("R"));
    let level = r#"-X PUT --json {"compatibility":"NONE"}"#;
    for (request, acl) in [
        (register("t-value"), "--topic t --operation write"),
        (register("com.example.R"), "--topic com.example.R --operation write"),
        (format!("/config/t-key {level}"), "--topic t --operation alter-configs"),
        ("/subjects/com.example.R -X DELETE".to_owned(), "--topic com.example.R --operation delete"),
        (format!("/config {level}"), "--cluster --operation alter-configs"),
    ] {
        assert_eq!(code(alice, &request), Some(40301), "{request}");
        cli.ok(&format!("acl add --principal alice {acl}"));
        assert_eq!(call(alice, &request).0, 200, "{request}");
    }
    assert_eq!(call(bob, "/subjects"), (200, json!([])));
    assert_eq!([call(bob, "/schemas/ids/1").0, call(bob, "/subjects/t-value/versions/1").0], [403; 2]);
    cli.ok("acl add --principal User:CN=bob --topic t --operation read");
    assert_eq!(call(bob, "/subjects"), (200, json!(["t-value"])));
    assert_eq!([call(bob, "/schemas/ids/1").0, call(bob, &register("t-key")).0], [200, 403]);

    cli.ok_with("user set-password alice --password-stdin", b"second");
    until("the old password is refused", || code(alice, "/config") == Some(401));
    assert_eq!(call("-u alice:second", "/config").0, 200);
    cli.ok("user delete alice --yes");
    until("the deleted user is refused", || code("-u alice:second", "/config") == Some(401));
    let (_, log) = dev.stop();
    let is_audited =
        |line: &str| ["denied", "User:CN=bob", "schema-registry", "t-key"].iter().all(|part| line.contains(part));
    assert!(log.lines().any(is_audited), "{log}");
}

#[test]
fn a_link_reads_only_the_schemas_of_its_login_and_gives_a_url_only_its_own() {
    let address = free_addr();
    let dev = Dev::start(Cli::nowhere(), &format!(" --schema-registry {address}"));
    let (dir, brokers) = (&dev.dir, dev.cli.json("profile show")["brokers"].as_str().unwrap().to_owned());
    for (subject, schema) in
        [("t-value", r#""int""#), ("shop.Order", r#"{"type":"record","name":"Order","fields":[]}"#)]
    {
        let line = format!("schema register {subject} - --type avro --schema-registry https://{address}");
        dev.cli.ok_with(&line, schema.as_bytes());
    }
    dev.create_user("link", "secret");
    dev.cli.ok("acl add --principal link --topic t --operation read");
    let target = Node::start_with_registry(&[]);
    let run = |line: &str, more: &str| {
        let settings = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\nsasl.username=link\nsasl.password=secret\n\
             ssl.ca.location={dir}/ca.pem\nschema.registry.ssl.ca.location={dir}/ca.pem\n{more}"
        );
        std::fs::write(format!("{dir}/link.properties"), settings).unwrap();
        Cli::at(target.addr()).run(&format!("{line} --command-config {dir}/link.properties"))
    };
    let created = run(&format!("link create old --from {brokers} --topics t"), "");
    assert!(
        created.out.contains("1 version(s) to copy") && created.out.contains("may not read 1 subject"),
        "{created:?}"
    );
    let health = Cli::at(target.addr()).run_until("cluster health", |ran| ran.out.contains("may not read 1 subject"));
    assert_eq!(health.code, 0, "{health:?}");

    let update = format!("link update old --from-schema-registry https://{address}");
    let refused = run(&update, "");
    assert!(refused.code != 0 && refused.err.contains("cannot read the source's registry"), "{refused:?}");
    dev.create_user("reader", "other");
    dev.cli.ok("acl add --principal reader --topic shop.Order --operation describe");
    assert_eq!(name_of(&target.registry_url(), 2), None);
    let updated = run(&update, "basic.auth.user.info=reader:other");
    assert_eq!(updated.code, 0, "{updated:?}");
    until("the schema follows", || name_of(&target.registry_url(), 2).is_some());
}
