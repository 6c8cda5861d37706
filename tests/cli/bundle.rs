//! `thalweg debug bundle`.

use std::fs;

use serde_json::Value;
use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, Cluster, Node, S3, until_value};

/// Goal: no secret and no record is in the file. Method: each one contains the same word.
#[test]
fn a_bundle_has_no_secrets_and_no_records() {
    let (dir, secured, s3) = (tempfile::tempdir().unwrap(), free_addr(), S3::start());
    let source = Node::try_start_listening(dir.path(), &[&format!("SASL_PLAINTEXT://{secured}")], &[]).unwrap();
    let issuer = format!("sasl.oauthbearer.expected.issuer=https://u:planted-url@{}/?token=planted", free_addr());
    let node = Node::start_with_variables(&[&issuer], &s3.variables());
    let cli = Cli::at(node.addr());
    let file = |name: &str, text: &str| {
        fs::write(cli.home().join(name), text).unwrap();
        cli.home().join(name).display().to_string()
    };
    let create_user = format!("user create link --password-file {}", file("password", "planted-password"));
    Cli::at(source.addr()).ok(&create_user);
    cli.ok(&create_user);
    let jaas = "a.ScramLoginModule required username=\"link\" password=\"planted-password\";";
    let login = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={jaas}\n");
    cli.ok(&format!("link create old --from {secured} --topics x --command-config {}", file("login", &login)));
    cli.ok(&format!("cluster config set remote.storage.url {}", s3.url()));
    cli.ok("topic create orders -c retention.ms=7777777");
    cli.ok_with("topic produce orders -K : -H planted=planted-header", b"planted-key:planted-value\n");
    cli.ok("topic consume orders -G billing -e");
    let token_file = cli.home().join("token");
    cli.ok(&format!("cluster token create --out {}", token_file.display()));
    let token = fs::read_to_string(token_file).unwrap();

    let path = cli.home().join("bundle.json");
    assert!(cli.ok(&format!("debug bundle {}", path.display())).err.contains("0 part(s) missing"));
    assert_eq!(cli.run(&format!("debug bundle {}", path.display())).code, 2, "a file is never replaced");
    let text = fs::read_to_string(path).unwrap();
    let keys = s3.variables().into_iter().filter(|(name, _)| name.starts_with("AWS")).map(|(_, key)| key);
    for secret in keys.chain(["planted", token.split('.').nth(3).unwrap()].map(str::to_owned)) {
        assert_eq!(text.lines().find(|line| line.contains(&secret)), None);
    }
    for expected in
        ["7777777", "billing", "the link works", "https://(hidden)", &s3.endpoint(), "thalweg_produced_records"]
    {
        assert!(text.contains(expected), "{expected} in {text}");
    }
}

#[test]
fn a_bundle_names_what_is_down_and_has_the_logs_of_the_rest() {
    let mut cluster = Cluster::start(2, &[]);
    let cli = cluster.cli();
    let coordinator = cli.json("coordinator list")["coordinators"][0]["address"].clone();
    let bundle = |flags: &str| serde_json::from_str::<Value>(&cli.ok(&format!("debug bundle -{flags}")).out).unwrap();
    let has_log = |part: &Value| part["node"]["log"][0]["text"].is_string() && part["node"]["metrics"][0].is_string();
    cluster.kill(1);
    until_value("broker 2 is down", || cli.run("broker list").err, |text| text.contains("2 is down"));
    let partial = bundle("");
    assert!(has_log(&partial["brokers"][0]) && has_log(&partial["coordinators"][0]), "{partial}");
    assert_eq!(partial["missing"], serde_json::json!(["broker 2: it is down or fenced; attach its log"]));
    assert!(partial["health"]["checks"].to_string().contains("down or fenced: 2"), "{}", partial["health"]);

    cluster.kill(0);
    let last = bundle(&format!(" --coordinators {}", coordinator.as_str().unwrap()));
    assert!(
        has_log(&last["coordinators"][0]) && last["missing"][0].to_string().contains("no broker answers"),
        "{last}"
    );
    assert_eq!(cli.run("debug bundle -").code, 4);
}
