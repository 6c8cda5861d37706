//! The client against servers and proxies on loopback.

use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// Returns the request's head in lower case.
async fn answer(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), response: &str) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    stream.write_all(response.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    String::from_utf8(head).unwrap().to_lowercase()
}

async fn get(settings: Settings, url: &str) -> Result<Reply, Error> {
    let request = Request::get(url).header("authorization", "Bearer own-token").body(String::new()).unwrap();
    Client::new(settings).fetch(request, PATIENT, 1 << 20).await
}

fn through(proxy: &str, trust: Trust) -> Settings {
    Settings { proxies: Proxies::only(&format!("http://a:b@{proxy}"), "").unwrap(), ..Settings::new(trust) }
}

/// A self-signed certificate with `CA:TRUE`, as PEM, and a server that presents it.
fn self_signed(change: impl FnOnce(&mut rcgen::CertificateParams)) -> (String, TlsAcceptor) {
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    change(&mut params);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    let config = ServerConfig::builder_with_provider(crate::tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key.serialize_der().try_into().unwrap())
        .unwrap();
    (certificate.pem(), TlsAcceptor::from(Arc::new(config)))
}

fn trusting(pem: &str) -> Trust {
    Trust::empty().and_pem(pem).unwrap()
}

async fn is_accepted(server: &TlsAcceptor, trust: Trust, host: &str) -> bool {
    let (listener, _) = listen().await;
    let url = format!("https://{host}:{}", listener.local_addr().unwrap().port());
    let serve = async {
        if let Ok(mut stream) = server.accept(listener.accept().await.unwrap().0).await {
            answer(&mut stream, OK).await;
        }
    };
    tokio::join!(get(Settings::new(trust), &url), serve).0.is_ok()
}

#[tokio::test]
async fn a_listed_certificate_serves_only_its_own_names_and_dates() {
    let (listed, server) = self_signed(|_| {});
    assert!(is_accepted(&server, trusting(&listed), "localhost").await);
    assert!(!is_accepted(&server, trusting(&listed), "127.0.0.1").await);
    assert!(!is_accepted(&server, trusting(&self_signed(|_| {}).0), "localhost").await);
    assert!(is_accepted(&server, Trust::unchecked(), "127.0.0.1").await);

    let (expired, server) = self_signed(|params| params.not_after = rcgen::date_time_ymd(2001, 1, 1));
    assert!(!is_accepted(&server, trusting(&expired), "localhost").await);

    for (name, expected) in [("localhost", true), ("other", false)] {
        let (listed, server) = self_signed(|params| {
            params.subject_alt_names.clear();
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
        });
        assert_eq!(is_accepted(&server, trusting(&listed), "localhost").await, expected, "CN={name}");
    }
}

#[tokio::test]
async fn a_tunnel_keeps_the_logins_of_the_proxy_and_the_server_apart() {
    let ((listener, proxy), (listed, server)) = (listen().await, self_signed(|_| {}));
    let serve = async {
        let mut stream = listener.accept().await.unwrap().0;
        let outer = answer(&mut stream, "HTTP/1.0 200 Connection established\r\n\r\n").await;
        (outer, answer(&mut server.accept(stream).await.unwrap(), OK).await)
    };
    let (reply, (outer, inner)) = tokio::join!(get(through(&proxy, trusting(&listed)), "https://localhost/a"), serve);
    assert_eq!(reply.unwrap().body, b"ok");
    assert!(outer.starts_with("connect localhost:443 ") && outer.contains(PROXY_LOGIN) && !outer.contains("own-token"));
    assert!(inner.starts_with("get /a ") && !inner.contains(PROXY_LOGIN) && inner.contains("own-token"));
}

#[tokio::test]
async fn a_proxy_gets_a_plain_request_whole_and_its_refusal_of_a_tunnel_is_named() {
    let (listener, proxy) = listen().await;
    let serve = async |response| answer(&mut listener.accept().await.unwrap().0, response).await;
    let (reply, head) = tokio::join!(get(through(&proxy, Trust::empty()), "http://localhost/a"), serve(OK));
    assert!(reply.is_ok() && head.starts_with("get http://localhost/a ") && head.contains(PROXY_LOGIN), "{head}");

    let refusal = serve("HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n");
    let error = tokio::join!(get(through(&proxy, Trust::empty()), "https://localhost/a"), refusal).0.err().unwrap();
    assert!(error.to_string().starts_with(&format!("the proxy {proxy}: it answered CONNECT with 403")), "{error}");
}

#[tokio::test]
async fn a_refusal_keeps_its_status_and_reason_if_its_body_breaks_off() {
    let (listener, address) = listen().await;
    let response = "HTTP/1.1 401 Unauthorized\r\nContent-Length: 99\r\n\r\nown-token is unknown";
    let serve = async { answer(&mut listener.accept().await.unwrap().0, response).await };
    let url = format!("http://{address}");
    let reply = tokio::join!(get(Settings::new(Trust::empty()), &url), serve).0.unwrap();
    assert_eq!((reply.status.as_u16(), reply.reason_suffix().as_str()), (401, ": [hidden] is unknown"));
}

/// Method: the server reads nothing until the client has given up. The body is larger than the buffers of both sockets.
#[tokio::test]
async fn a_stalled_upload_ends_and_its_rest_is_never_delivered() {
    let (listener, address) = listen().await;
    let request = Request::put(format!("http://{address}")).body("x".repeat(32 << 20)).unwrap();
    let client = Client::new(Settings::new(Trust::empty()));
    let (outcome, accepted) = tokio::join!(client.send(request, Duration::from_millis(200)), listener.accept());
    assert_eq!(outcome.err().unwrap().kind, ErrorKind::Stalled);

    let mut received = Vec::new();
    let _ = accepted.unwrap().0.read_to_end(&mut received).await;
    assert!(received.len() < 32 << 20);
}

const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
/// `a:b`.
const PROXY_LOGIN: &str = "proxy-authorization: basic ytpi";
const PATIENT: Duration = Duration::from_secs(600);
