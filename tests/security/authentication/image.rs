//! A node in the file tree of the container image, which has nothing of this machine's files or environment.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use thalweg_tests::node::{binary, free_addr};
use thalweg_tests::{Cli, S3, tethered, until, until_value};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio_rustls::TlsAcceptor;

use super::fixture::{Files, Secured};
use super::oauth::{Issuer, Mock, is_admitted};

/// Method: the test's CA joins the image's own bundle, and no setting names a CA.
#[test]
fn the_image_reaches_a_bucket_a_source_and_an_issuer_over_tls_and_knows_time_zones() {
    let files = Files::new();
    let Some(image) = Image::assemble(&files) else { return };
    let bundle = image.root.join("etc/ssl/certs/ca-certificates.crt");
    let shipped = fs::read_to_string(&bundle).expect("the image has trusted CAs");
    assert!(CertificateDer::pem_slice_iter(shipped.as_bytes()).map(Result::unwrap).count() > 50);
    fs::write(&bundle, shipped + &fs::read_to_string(files.path("ca.pem")).unwrap()).unwrap();

    let (runtime, s3, issuer, keys) = (Runtime::new().unwrap(), S3::start(), Issuer::new(), Mock::start());
    keys.serve(Some(issuer.jwks("a")));
    let [endpoint, keys_url] = [&s3.endpoint(), &keys.url].map(|url| runtime.block_on(serve_https(&files, url)));
    let source = Secured::start_with(files, &[]);
    Cli::at(source.node.addr()).ok_with("topic produce linked", b"copied\n");

    let (addr, sasl, log) = (free_addr(), free_addr(), source.files.path("image.log"));
    let mut start = image.thalweg(&format!(
        "start --data-dir /tmp/data --listen PLAINTEXT://{addr},SASL_PLAINTEXT://{sasl} \
         --coordinator-listen {} --http {} --set remote.storage.url={} \
         --set sasl.enabled.mechanisms=OAUTHBEARER --set sasl.oauthbearer.jwks.endpoint.url={keys_url} \
         --set sasl.oauthbearer.expected.issuer=issuer --set sasl.oauthbearer.expected.audience=kafka",
        free_addr(),
        free_addr(),
        s3.url().replace(&s3.endpoint(), &endpoint),
    ));
    start.envs(s3.variables()).stdout(Stdio::null()).stderr(File::create(&log).unwrap());
    let _node = Running(start.spawn().unwrap());
    until_value("a backup in the bucket", || fs::read_to_string(&log).unwrap(), |_| !s3.keys("metadata/").is_empty());

    let (cli, login) = (Cli::at(&addr), source.files.path("source.properties"));
    cli.ok_when_answered("topic list");
    fs::write(&login, "security.protocol=SSL").unwrap();
    cli.ok(&format!("link create old --from {} --topics linked --command-config {login}", source.ssl));
    cli.run_until("topic consume linked -e", |ran| ran.out == "copied\n");

    until("the download of the keys", || keys.request_count() > 0);
    assert!(is_admitted(&sasl, &issuer.token("RS256", "a", "app", 600)));

    let read = image.thalweg(&format!("topic consume linked -e -o 2001-01-31T12:00[Europe/Paris] -b {addr}")).output();
    assert_eq!(read.as_ref().unwrap().stdout, b"copied\n", "{read:?}");
}

struct Image {
    root: PathBuf,
}

impl Image {
    /// `None`, with a printed line, where the tests may not change their root.
    #[allow(clippy::print_stdout, reason = "a test that cannot run says so")]
    fn assemble(files: &Files) -> Option<Image> {
        if !unshare().args(["--root=/", "true"]).status().unwrap().success() {
            println!("not run: the image's tree needs root or user namespaces");
            return None;
        }
        let (script, directory) = (concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/rootfs"), files.path("image"));
        assert!(tethered(script).arg(binary()).arg(&directory).status().unwrap().success());
        Some(Image { root: PathBuf::from(directory).join("system") })
    }

    fn thalweg(&self, line: &str) -> Command {
        let mut command = unshare();
        command.arg("--root").arg(&self.root).arg("/usr/bin/thalweg").args(line.split(' '));
        command
    }
}

fn unshare() -> Command {
    let mut command = tethered("unshare");
    command.env_clear().args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
    command
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the URL of a TLS port in front of the HTTP server at `url`.
pub(super) async fn serve_https(files: &Files, url: &str) -> String {
    let chain = CertificateDer::pem_file_iter(files.path("server.pem")).unwrap().map(Result::unwrap).collect();
    let key = PrivateKeyDer::from_pem_file(files.path("server.key")).unwrap();
    let builder = ServerConfig::builder_with_provider(thalweg_security::tls::provider());
    let config = builder
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap();
    let (acceptor, listener) = (TlsAcceptor::from(Arc::new(config)), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let front = format!("https://{}", listener.local_addr().unwrap());
    let back: std::net::SocketAddr = url.trim_start_matches("http://").trim_end_matches('/').parse().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let handshake = acceptor.accept(client);
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut handshake.await?, &mut TcpStream::connect(back).await?).await
            });
        }
    });
    front
}
