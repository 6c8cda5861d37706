//! How a broker gets an issuer's keys, and keeps them across a restart while the issuer is down.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use thalweg_tests::batch::now_ms;
use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, Node, until, variables};

use crate::authentication::fixture::{Files, Secured};
use crate::authentication::oauth::{Issuer, Mock, is_admitted, is_disconnected, node, node_with};

fn stored_file(secured: &Secured) -> PathBuf {
    secured.node.data_dir().join("logs/thalweg.jwks.sasl_plaintext.json")
}

fn until_stored(secured: &Secured, jwks: &str) -> Value {
    let read =
        || serde_json::from_slice::<Value>(&fs::read(stored_file(secured)).unwrap_or_default()).unwrap_or_default();
    until("the stored JWKS", || read()["jwks"] == jwks);
    read()
}

fn restart(secured: &mut Secured) {
    secured.node.kill();
    secured.node.restart();
}

/// A lone node is never safe to restart, so only the reason tells.
fn restart_would_lose_keys(secured: &Secured) -> bool {
    let ran = Cli::at(secured.node.addr()).run("broker safe-to-restart 1");
    (ran.out + &ran.err).contains("JWKS")
}

#[test]
fn stored_keys_outlast_a_restart_during_an_outage_and_health_only_warns() {
    let (issuer, mock) = (Issuer::new(), Mock::start());
    mock.serve(Some(issuer.jwks("a")));
    let mut secured = node(&mock.url);
    let (cli, stored) = (Cli::at(secured.node.addr()), until_stored(&secured, &issuer.jwks("a")));
    assert!(!cli.json("cluster health").to_string().contains("JWKS"));

    mock.serve(None);
    for _ in 0..2 {
        restart(&mut secured);
        assert!(is_admitted(&secured.sasl, &issuer.token("RS256", "a", "billing", 600)));
    }
    cli.run_until("cluster health --strict", |ran| ran.code == 0);
    for command in ["cluster health", "doctor"] {
        let report = cli.json(command).to_string();
        assert!(
            report.contains("uses keys that are") && report.contains("503") && !report.contains(&mock.url),
            "{report}"
        );
    }
    until("a safe restart", || !restart_would_lose_keys(&secured));
    assert_eq!(until_stored(&secured, &issuer.jwks("a")), stored, "a restart does not make the copy younger");

    mock.serve(Some(issuer.jwks("a")));
    until("the warning ends", || !cli.json("cluster health").to_string().contains("JWKS"));
}

#[test]
fn a_withdrawn_key_does_not_return_from_the_disk() {
    let (issuer, mock) = (Issuer::new(), Mock::start());
    let [a, b] = ["a", "b"].map(|id| issuer.token("RS256", id, "billing", 600));
    mock.serve(Some(issuer.jwks("a")));
    let files = Files::new();
    variables::store(files.cli.home(), &[("THALWEG_LOG".to_owned(), "info".to_owned())]);
    let mut secured = node_with(files, &mock.url, &[]);
    until_stored(&secured, &issuer.jwks("a"));

    secured.node.kill();
    mock.serve(Some(issuer.jwks("b")));
    secured.node.restart();
    assert!(!is_admitted(&secured.sasl, &a), "withdrawn while the broker was down");
    until_stored(&secured, &issuer.jwks("b"));

    let no_keys = r#"{"keys":[]}"#;
    mock.serve(Some(no_keys.to_owned()));
    assert!(is_disconnected(&secured.sasl, &a));
    until_stored(&secured, no_keys);
    secured.until_logged(r#"withdrawn="b""#);
    mock.serve(None);
    restart(&mut secured);
    assert!(is_disconnected(&secured.sasl, &b));
}

/// Method: the copy stands for one from before the operator revoked its key by moving to a file.
#[test]
fn a_listener_with_its_keys_in_a_file_removes_its_earlier_copy() {
    let (issuer, files) = (Issuer::new(), Files::new());
    let file = files.path("jwks.json");
    fs::write(&file, issuer.jwks("b")).unwrap();
    let mut secured = node_with(files, &format!("file:{file}"), &[]);

    secured.node.kill();
    let copy = json!({"url": "http://127.0.0.1:1/", "downloaded_ms": now_ms(), "jwks": issuer.jwks("a")});
    fs::write(stored_file(&secured), copy.to_string()).unwrap();
    secured.node.restart();
    until("the removal of the copy", || !stored_file(&secured).exists());
}

#[test]
fn a_copy_that_is_too_old_damaged_or_for_another_url_is_not_used_and_other_logins_go_on() {
    let (issuer, mock) = (Issuer::new(), Mock::start());
    let mut secured = node(&mock.url);
    let (cli, token) = (Cli::at(secured.node.addr()), issuer.token("RS256", "a", "billing", 600));
    let copy = |url: &str, age_days: i64| {
        json!({"url": url, "downloaded_ms": now_ms() - age_days * 86_400_000, "jwks": issuer.jwks("a")}).to_string()
    };

    for unusable in [copy(&mock.url, 8), copy(&mock.url, -30), copy("http://127.0.0.1:1/", 0), "{\"url".to_owned()] {
        fs::write(stored_file(&secured), &unusable).unwrap();
        restart(&mut secured);
        assert!(is_disconnected(&secured.sasl, &token), "{unusable}");
    }
    secured.until_logged("the stored JWKS is too old");
    secured.files.cli.ok(&format!("topic list {}", secured.login_flags()));
    until("readiness", || secured.node.http_get("/health/ready").starts_with("HTTP/1.1 200"));
    cli.run_until("cluster health", |ran| ran.code == 0);
    let strict = cli.run("cluster health --strict");
    assert!(strict.code == 1 && strict.err.contains("admits no access token"), "{strict:?}");

    // The copy of a listener with another name.
    fs::write(stored_file(&secured).with_file_name("thalweg.jwks.earlier.json"), copy(&mock.url, 6)).unwrap();
    restart(&mut secured);
    assert!(is_admitted(&secured.sasl, &token));
}

#[test]
fn a_restart_that_would_lose_the_keys_is_not_safe() {
    let (issuer, mock) = (Issuer::new(), Mock::start());
    mock.serve(Some(issuer.jwks("a")));
    let settings = ["sasl.oauthbearer.jwks.stored.max.age.ms=0", "sasl.oauthbearer.jwks.endpoint.refresh.ms=2000"];
    let secured = node_with(Files::new(), &mock.url, &settings);
    let token = issuer.token("RS256", "a", "billing", 600);
    assert!(is_admitted(&secured.sasl, &token) && !restart_would_lose_keys(&secured));

    mock.serve(None);
    until("an unsafe restart", || restart_would_lose_keys(&secured));
    assert!(is_admitted(&secured.sasl, &token) && !stored_file(&secured).exists());
}

#[test]
fn the_download_sends_the_present_token_of_its_file_and_names_a_dropped_key() {
    let (issuer, mock, files) = (Issuer::new(), Mock::start(), Files::new());
    let certified = json!({"kty": "RSA", "kid": "a", "x5c": [issuer.certificate()]});
    mock.serve(Some(json!({"keys": [certified, {"kty": "EC", "crv": "P-521", "kid": "large"}]}).to_string()));
    let file = files.path("token");
    fs::write(&file, "first-token\n").unwrap();
    let setting = format!("sasl.oauthbearer.jwks.endpoint.token.location={file}");
    let secured = node_with(files, &mock.url, &[&setting]);

    assert!(is_admitted(&secured.sasl, &issuer.token("RS256", "a", "billing", 600)));
    let request = mock.last_request();
    assert!(request.contains("Bearer first-token\r\n") && request.contains("application/jwk-set+json"), "{request}");

    fs::write(&file, "second-token").unwrap();
    assert!(!is_admitted(&secured.sasl, &issuer.token("RS256", "large", "billing", 600)));
    until("the new token", || mock.last_request().contains("Bearer second-token\r\n"));
    secured.until_logged(r#"not in the JWKS: key "large" is dropped: its crv "P-521""#);
    assert_eq!(secured.node.log().matches("a key of the JWKS cannot be used").count(), 1);
    assert!(!secured.node.log().contains("first-token"));
}

#[test]
fn a_token_file_that_cannot_be_used_stops_the_start() {
    let (mock, home) = (Mock::start(), Cli::nowhere());
    let missing = home.home().join("missing").display().to_string();
    for (url, cause) in [
        (mock.url.clone(), "the token file (hidden): No such file"),
        (format!("file:{missing}"), "needs an https: URL"),
    ] {
        let settings = [
            "sasl.enabled.mechanisms=OAUTHBEARER",
            &format!("sasl.oauthbearer.jwks.endpoint.url={url}"),
            &format!("sasl.oauthbearer.jwks.endpoint.token.location={missing}"),
        ];
        let listener = format!("SASL_PLAINTEXT://{}", free_addr());
        let refusal = Node::try_start_listening(&home.home().join("data"), &[&listener], &settings).err().unwrap();
        assert!(refusal.contains("token.location") && refusal.contains(cause), "{refusal}");
    }
    assert_eq!(mock.request_count(), 0);
}
