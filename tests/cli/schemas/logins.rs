//! The login that an outside registry gets.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use thalweg_tests::Cli;

/// Runs `schema list` against a server that refuses it, and returns the login that the server saw.
fn login_sent(cli: &Cli, flags: &str) -> Option<String> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!("schema list --schema-registry http://{} {flags}", listener.local_addr().unwrap());
    let server = thread::spawn(move || {
        let (stream, _) = listener.accept().unwrap();
        let head: Vec<String> =
            BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let body = r#"{"error_code":401,"message":"no\u001b[2J"}"#;
        let response = format!("HTTP/1.1 401 Unauthorized\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        (&stream).write_all(response.as_bytes()).unwrap();
        head.iter().find_map(|line| STANDARD.decode(line.strip_prefix("authorization: Basic ")?).ok())
    });
    let ran = cli.run(&line);
    assert!(ran.code == 1 && ran.err.contains(r"no\u{1b}[2J"), "{ran:?}");
    server.join().unwrap().map(|login| String::from_utf8(login).unwrap())
}

#[test]
fn the_clusters_password_goes_to_another_server_only_on_request() {
    let variables = [("THALWEG_SASL_PASSWORD", "inside"), ("THALWEG_SCHEMA_REGISTRY_PASSWORD", "outside")];
    let cli = Cli::nowhere().with_variables(variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
    assert_eq!(login_sent(&cli, "--sasl-user al"), None);
    assert_eq!(login_sent(&cli, "--sasl-user al --schema-registry-user bo").unwrap(), "bo:outside");
    assert_eq!(login_sent(&cli, "--sasl-user al --schema-registry-cluster-login").unwrap(), "al:inside");

    let file = cli.home().join("client.properties");
    for (url, expected) in [("", Some("cy:a:b")), ("http://other.invalid", None)] {
        std::fs::write(&file, format!("schema.registry.url={url}\nbasic.auth.user.info=cy:a:b\n")).unwrap();
        assert_eq!(login_sent(&cli, &format!("-F {}", file.display())).as_deref(), expected);
    }
}
