//! A node with a listener of each protocol, a CA and a user.

use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, Node, until_value};

/// Certificates in the home folder of a command line: `ca`, `server`, and whatever a test issues.
pub(super) struct Files {
    pub cli: Cli,
}

pub(super) struct Secured {
    pub node: Node,
    pub files: Files,
    pub ssl: String,
    pub sasl: String,
    pub sasl_ssl: String,
}

impl Files {
    pub(super) fn new() -> Files {
        let files = Files { cli: Cli::nowhere() };
        fs::write(files.path("extensions"), "subjectAltName=IP:127.0.0.1").unwrap();
        fs::write(files.path("password"), format!("{PASSWORD}\r\n")).unwrap();
        files.create_ca("ca");
        files.issue("server", "/CN=server", "ca", 2);
        files
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.cli.home().join(name).display().to_string()
    }

    pub(super) fn create_ca(&self, name: &str) {
        self.openssl(&format!("req -x509 {NEW_KEY} -subj /CN={name} -keyout {name}.key -out {name}.pem"));
    }

    /// With 0 days the certificate expires within a second.
    pub(super) fn issue(&self, name: &str, subject: &str, ca: &str, days: u32) {
        self.openssl(&format!("req {NEW_KEY} -subj {subject} -keyout {name}.key -out request"));
        let signer = format!("-CA {ca}.pem -CAkey {ca}.key -CAcreateserial");
        self.openssl(&format!("x509 -req -in request {signer} -days {days} -extfile extensions -out {name}.pem"));
    }

    pub(super) fn issue_expired(&self, name: &str) {
        self.issue(name, "/CN=expired", "ca", 0);
        thread::sleep(Duration::from_millis(1_100));
    }

    pub(super) fn try_openssl(&self, line: &str) -> std::process::Output {
        let mut command = Command::new("openssl");
        command.args(line.split(' ')).current_dir(self.cli.home()).stdin(Stdio::null());
        command.output().expect("the openssl command is installed")
    }

    pub(super) fn openssl(&self, line: &str) {
        let output = self.try_openssl(line);
        assert!(output.status.success(), "{line}: {output:?}");
    }
}

impl Secured {
    /// The user `orders` has [`PASSWORD`].
    pub(super) fn start(settings: &[&str]) -> Secured {
        Secured::start_with(Files::new(), settings)
    }

    pub(super) fn start_with(files: Files, settings: &[&str]) -> Secured {
        let (ssl, sasl, sasl_ssl) = (free_addr(), free_addr(), free_addr());
        let common = [
            format!("ssl.keystore.location={}", files.path("server.pem")),
            format!("ssl.key.location={}", files.path("server.key")),
            format!("ssl.truststore.location={}", files.path("ca.pem")),
            "listener.security.protocol.map=EXTERNAL:SASL_SSL".to_owned(),
            "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,PLAIN".to_owned(),
            "connection.authentication.timeout.ms=600000".to_owned(),
        ];
        let settings: Vec<&str> = common.iter().map(String::as_str).chain(settings.iter().copied()).collect();
        let listeners = format!("SSL://{ssl},SASL_PLAINTEXT://{sasl},external://{sasl_ssl}");
        let node = Node::try_start_listening(files.path("data").as_ref(), &[&listeners], &settings).unwrap();
        let secured = Secured { node, files, ssl, sasl, sasl_ssl };
        secured.create_user("orders");
        secured
    }

    pub(super) fn create_user(&self, name: &str) {
        Cli::at(self.node.addr()).ok_with(&format!("user create {name} --password-stdin"), PASSWORD.as_bytes());
    }

    /// The flags that reach the SASL_SSL listener as `orders`.
    pub(super) fn login_flags(&self) -> String {
        let (ca, password) = (self.files.path("ca.pem"), self.files.path("password"));
        format!("-b {} --tls-ca {ca} --sasl-user orders --sasl-password-file {password}", self.sasl_ssl)
    }

    #[track_caller]
    pub(super) fn until_logged(&self, text: &str) {
        until_value(text, || self.node.log(), |log| log.contains(text));
    }
}

pub(super) const PASSWORD: &str = "correct-horse";
const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
