//! OAUTHBEARER against a mock issuer on loopback, whose tokens OpenSSL signs.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, thread};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use serde_json::{Value, json};
use thalweg_client::{SaslMechanism, TokenSource};
use thalweg_tests::batch::now_ms;
use thalweg_tests::node::{REGISTRY_VARIABLE, free_addr};
use thalweg_tests::{Conn, ErrorCode, until, variables};

use crate::authentication::fixture::{Files, PASSWORD, Secured};
use crate::authentication::sasl::{authenticate, handshake, is_served, log_in};
use crate::secured::fixture::curl;

/// One RSA key, which tests publish under various ids.
pub(super) struct Issuer(Files);

impl Issuer {
    pub(super) fn new() -> Issuer {
        let files = Files::new();
        assert!(files.try_openssl("genrsa -out issuer.key 2048").status.success());
        Issuer(files)
    }

    /// The modulus keeps its sign byte.
    pub(super) fn jwks(&self, id: &str) -> String {
        let der = self.0.try_openssl("rsa -in issuer.key -RSAPublicKey_out -outform DER").stdout;
        json!({"keys": [{"kty": "RSA", "kid": id, "n": encode(&der[8..265]), "e": "AQAB"}]}).to_string()
    }

    pub(super) fn token(&self, algorithm: &str, id: &str, user: &str, seconds: i64) -> String {
        self.sign(
            algorithm,
            id,
            json!({"iss": "issuer", "aud": "kafka", "sub": user, "exp": now_ms() / 1_000 + seconds}),
        )
    }

    /// The Base64 of a certificate for the key.
    pub(super) fn certificate(&self) -> String {
        STANDARD.encode(self.0.try_openssl("req -x509 -key issuer.key -subj /CN=issuer -outform DER").stdout)
    }

    pub(super) fn sign(&self, algorithm: &str, id: &str, claims: Value) -> String {
        let message = [json!({"alg": algorithm, "kid": id}), claims].map(|part| encode(part.to_string())).join(".");
        fs::write(self.0.path("message"), &message).unwrap();
        let padding = if algorithm.starts_with("PS") { "pss -sigopt rsa_pss_saltlen:digest" } else { "pkcs1" };
        let sign = format!("dgst -sha{} -sign issuer.key -sigopt rsa_padding_mode:{padding} message", &algorithm[2..]);
        let signature = if algorithm == "none" { Vec::new() } else { self.0.try_openssl(&sign).stdout };
        format!("{message}.{}", encode(signature))
    }

    /// With the key `a` in the file `jwks.json`.
    fn node(&self) -> Secured {
        fs::write(self.0.path("jwks.json"), self.jwks("a")).unwrap();
        node(&format!("file://{}", self.0.path("jwks.json")))
    }
}

/// An HTTP server. It responds with status 503 while it has no body, and stalls while the body is locked.
#[derive(Default)]
pub(super) struct Mock {
    pub url: String,
    body: Mutex<Option<String>>,
    requests: Mutex<Vec<String>>,
}

impl Mock {
    pub(super) fn start() -> Arc<Mock> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Arc::new(Mock { url: format!("http://{}/", listener.local_addr().unwrap()), ..Mock::default() });
        let served = Arc::clone(&mock);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (mut reader, mut request) = (BufReader::new(&stream), String::new());
                while reader.read_line(&mut request).is_ok_and(|count| count > 2) {}
                let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                let _ = reader.take(length.unwrap_or(0)).read_to_string(&mut request);
                served.requests.lock().unwrap().push(request);
                let (status, body) =
                    served.body.lock().unwrap().clone().map_or((503, String::new()), |body| (200, body));
                let _ = write!(&stream, "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            }
        });
        mock
    }

    pub(super) fn serve(&self, body: Option<String>) {
        *self.body.lock().unwrap() = body;
    }

    pub(super) fn last_request(&self) -> String {
        self.requests.lock().unwrap().last().cloned().unwrap_or_default()
    }

    pub(super) fn request_count(&self) -> usize {
        self.requests.lock().unwrap().len()
    }
}

pub(super) fn node(url: &str) -> Secured {
    node_with(Files::new(), url, &[])
}

pub(super) fn node_with(files: Files, url: &str, settings: &[&str]) -> Secured {
    let common: &[&str] = &[
        "sasl.enabled.mechanisms=OAUTHBEARER,SCRAM-SHA-256",
        &format!("sasl.oauthbearer.jwks.endpoint.url={url}"),
        "sasl.oauthbearer.expected.issuer=issuer",
        "listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.expected.audience=other,kafka",
        "sasl.oauthbearer.clock.skew.seconds=0",
        "listener.name.external.sasl.enabled.mechanisms=SCRAM-SHA-256",
    ];
    Secured::start_with(files, &[common, settings].concat())
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

pub(super) fn present(conn: &mut Conn, token: &str) -> SaslAuthenticateResponse {
    log_in(conn, SaslMechanism::OAuthBearer, "", token).0
}

pub(super) fn is_admitted(address: &str, token: &str) -> bool {
    present(&mut Conn::open(address), token).error_code == 0
}

pub(super) fn is_disconnected(address: &str, token: &str) -> bool {
    let mut conn = Conn::open(address);
    handshake(&mut conn, 1, "OAUTHBEARER");
    let message = format!("n,,\x01auth=Bearer {token}\x01\x01");
    conn.send(2, &SaslAuthenticateRequest::default().with_auth_bytes(message.into()));
    conn.receive_frame().is_none()
}

#[test]
fn the_schema_registry_takes_the_tokens_of_a_listener() {
    let (issuer, files, address) = (Issuer::new(), Files::new(), free_addr());
    fs::write(issuer.0.path("jwks.json"), issuer.jwks("a")).unwrap();
    variables::store(files.cli.home(), &[(REGISTRY_VARIABLE.to_owned(), address.clone())]);
    let keystore = format!("http.ssl.keystore.location={}", files.path("server.pem"));
    let key = format!("http.ssl.key.location={}", files.path("server.key"));
    let secured = node_with(files, &format!("file://{}", issuer.0.path("jwks.json")), &[&keystore, &key]);
    for (algorithm, seconds, status) in [("RS256", 600, 200), ("RS256", -600, 401), ("none", 600, 401)] {
        let (ca, token) = (secured.files.path("ca.pem"), issuer.token(algorithm, "a", "app", seconds));
        assert_eq!(curl(&format!("--cacert {ca} --oauth2-bearer {token} https://{address}/subjects")).0, status);
    }
}

#[test]
fn only_a_signed_current_token_logs_in_and_only_the_log_has_the_cause() {
    let issuer = Issuer::new();
    let secured = issuer.node();
    for algorithm in ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"] {
        assert!(is_admitted(&secured.sasl, &issuer.token(algorithm, "a", "billing", 600)), "{algorithm}");
    }
    let (valid, unsigned) = (issuer.token("RS256", "a", "billing", 600), issuer.token("none", "a", "billing", 600));
    let (refusal, sent) = log_in(&mut Conn::open(&secured.sasl), SaslMechanism::OAuthBearer, "", &unsigned);
    assert_eq!((refusal.error_code, &sent[1][..]), (ErrorCode::SaslAuthenticationFailed.code(), &[1][..]));
    let admin = issuer.token("RS256", "a", "admin", 600);
    for (token, cause) in [
        (format!("{}.{}", admin.rsplit_once('.').unwrap().0, valid.rsplit_once('.').unwrap().1), "signature is wrong"),
        (issuer.token("RS256", "a", "billing", -1), "has expired"),
        (issuer.token("RS256", "a", "ANONYMOUS", 600), "is reserved"),
        (issuer.sign("RS256", "a", json!({"iss": "https://v1/"})), r#"its iss is "https://v1/""#),
        (issuer.sign("RS256", "a", json!({"iss": "issuer", "aud": "account"})), r#"its aud is "account""#),
    ] {
        let mut conn = Conn::open(&secured.sasl);
        assert_eq!(present(&mut conn, &token), refusal);
        conn.expect_closed();
        secured.until_logged(cause);
        assert!(token.split('.').all(|part| !secured.node.log().contains(part)));
    }
    for (identity, is_accepted) in [("billing", true), ("admin", false)] {
        let mut conn = Conn::open(&secured.sasl);
        handshake(&mut conn, 1, "OAUTHBEARER");
        let message = format!("n,a={identity},\x01auth=Bearer {valid}\x01extension=1\x01\x01");
        assert_eq!(authenticate(&mut conn, message.as_bytes()).error_code == 0, is_accepted);
    }
    let mut conn = Conn::open(&secured.sasl);
    handshake(&mut conn, 1, "OAUTHBEARER");
    assert_eq!(authenticate(&mut conn, &sent[0]).error_code, 0);
    assert!(!is_served(&mut conn), "the error challenge is not a login");
    assert!(valid.split('.').all(|part| !secured.node.log().contains(part)));
}

#[test]
fn a_session_ends_with_its_token_unless_the_same_user_renews_it() {
    let issuer = Issuer::new();
    let secured = issuer.node();
    // A slow machine needs a longer lifetime to log in at all.
    let attempt = |seconds| {
        let token = issuer.token("RS256", "a", "billing", seconds);
        let mut conns = [(); 2].map(|()| Conn::open(&secured.sasl));
        let lifetimes = conns.each_mut().map(|conn| present(conn, &token).session_lifetime_ms);
        lifetimes.iter().all(|ms| (1..=seconds * 1_000).contains(ms)).then_some((conns, seconds))
    };
    let ([mut expired, mut renewed], seconds) = [2, 8, 32].into_iter().find_map(attempt).unwrap();
    thread::sleep(Duration::from_secs(seconds.unsigned_abs()));
    assert!(!is_served(&mut expired));
    assert_eq!(present(&mut renewed, &issuer.token("RS256", "a", "billing", 600)).error_code, 0);
    assert!(is_served(&mut renewed));
    assert_ne!(present(&mut renewed, &issuer.token("RS256", "a", "admin", 600)).error_code, 0);
}

#[test]
fn unknown_keys_share_a_reload_and_known_ones_outlast_an_outage() {
    let (issuer, mock, began) = (Issuer::new(), Mock::start(), Instant::now());
    let secured = node(&mock.url);
    secured.until_logged("the JWKS cannot be loaded");
    let (address, [known, unknown]) = (&secured.sasl, ["a", "b"].map(|id| issuer.token("RS256", id, "billing", 600)));
    assert!(is_disconnected(address, &known), "a broker without keys sends no refusal");
    mock.serve(Some(issuer.jwks("a")));
    assert!(is_admitted(address, &known));
    thread::scope(|scope| {
        let (mut stalled, count) = (mock.body.lock().unwrap(), mock.request_count());
        for _ in 0..30 {
            scope.spawn(|| assert!(!is_admitted(address, &unknown)));
        }
        until("a reload", || mock.request_count() != count);
        assert!(is_admitted(address, &known));
        *stalled = None;
    });
    assert!(is_admitted(address, &known));
    assert!(mock.request_count() as u64 <= 1 + began.elapsed().as_secs() / 2);
}

#[test]
fn a_key_that_leaves_the_file_is_revoked() {
    let issuer = Issuer::new();
    let secured = issuer.node();
    fs::write(issuer.0.path("jwks.json"), issuer.jwks("b")).unwrap();
    assert!(is_admitted(&secured.sasl, &issuer.token("RS256", "b", "billing", 600)));
    assert!(!is_admitted(&secured.sasl, &issuer.token("RS256", "a", "billing", 600)));
}

#[test]
fn the_command_line_logs_in_with_a_token_file_or_client_credentials() {
    let (issuer, mock) = (Issuer::new(), Mock::start());
    let (secured, token) = (issuer.node(), issuer.token("RS256", "a", "reports", 600));
    let (cli, file, secret) = (&issuer.0.cli, issuer.0.path("token"), issuer.0.path("password"));
    fs::write(&file, format!("\u{feff}{token}\r\n")).unwrap();
    cli.ok(&format!("profile create file -b {} --oauth-token-file {file}", secured.sasl));
    cli.ok("topic create t");
    secured.until_logged("User:reports");
    cli.ok(&format!("topic list --sasl-user orders --sasl-password-file {secret}"));
    assert!(cli.run(&format!("topic list --oauth-token-file {secret}")).err.contains("invalid credentials"));

    mock.serve(Some(json!({"access_token": token, "expires_in": 600}).to_string()));
    let flags =
        format!("--oauth-token-url {} --oauth-scope kafka --sasl-user a:b --sasl-password-file {secret}", mock.url);
    cli.ok(&format!("profile create url -b {} {flags}", secured.sasl));
    cli.ok_with("topic produce t --profile url", b"record\n");
    assert_eq!(cli.run(&format!("topic list --profile url --oauth-token-url {}other", mock.url)).code, 2);
    let requests = mock.requests.lock().unwrap();
    assert_eq!(requests.len(), 1, "connections share a token");
    assert!(requests[0].contains(&STANDARD.encode(format!("a%3Ab:{PASSWORD}"))));
    assert!(requests[0].ends_with("grant_type=client_credentials&scope=kafka"));
}

#[test]
fn a_token_source_replaces_only_the_token_that_was_refused() {
    let mock = Mock::start();
    let source = TokenSource::client_credentials(mock.url.parse().unwrap(), "id", PASSWORD, None);
    let serve = |token: &str| mock.serve(Some(json!({"access_token": token, "expires_in": 3600}).to_string()));
    serve("first");
    let first = source.token().unwrap();
    for served in ["second", "third"] {
        serve(served);
        source.discard(&first);
        assert_eq!(source.token().unwrap().expose(), "second");
    }
}

#[test]
fn a_token_source_renews_an_expired_token_and_reports_an_outage_as_transient() {
    let mock = Mock::start();
    let source = TokenSource::client_credentials(mock.url.parse().unwrap(), "id", PASSWORD, None);
    for token in ["first", "second"] {
        mock.serve(Some(json!({"access_token": token, "expires_in": 0}).to_string()));
        assert_eq!(source.token().unwrap().expose(), token);
    }
    assert!(["second", "Basic"].iter().all(|secret| !format!("{source:?}").contains(secret)));
    mock.serve(None);
    assert!(source.token().unwrap_err().is_transient);
}
