//! The kinds of client certificates, and what monitoring says about a listener's files.

use std::fs;

use thalweg_tests::{Cli, until};

use crate::authentication::fixture::{Files, Secured};

/// Creates `NAME.pem` and `NAME.key`. `key` is an argument of `-newkey`, or a curve.
pub(super) fn create(files: &Files, name: &str, key: &str, flags: &str) {
    let key = if key.starts_with("P-") { format!("ec -pkeyopt ec_paramgen_curve:{key}") } else { key.to_owned() };
    files.openssl(&format!("req -newkey {key} -nodes -keyout {name}.key -out {name}.pem {flags}"));
}

pub(super) fn by(ca: &str) -> String {
    format!("-x509 -CA {ca}.pem -CAkey {ca}.key -addext basicConstraints=CA:FALSE")
}

/// Signed without extensions, as in Kafka's manual. OpenSSL before 3.2 writes version 1 for that.
fn create_version_1(files: &Files, name: &str, ca: &str) {
    create(files, name, "P-256", &format!("-subj /CN={name}"));
    files.openssl(&format!("x509 -req -in {name}.pem -CA {ca}.pem -CAkey {ca}.key -out signed"));
    fs::rename(files.path("signed"), files.path(&format!("{name}.pem"))).unwrap();
}

/// Replaces the trust store.
fn trust(secured: &Secured, names: &[&str]) {
    let pem = |name: &&str| fs::read_to_string(secured.files.path(&format!("{name}.pem"))).unwrap();
    fs::write(secured.files.path("next"), names.iter().map(pem).collect::<String>()).unwrap();
    fs::rename(secured.files.path("next"), secured.files.path("ca.pem")).unwrap();
    secured.until_logged("TLS files reloaded listener=SSL");
}

/// The audit line of one connection.
fn log_in(secured: &Secured, name: &str, flags: &str) -> String {
    let logins = || {
        Vec::from_iter(
            secured
                .node
                .log()
                .lines()
                .filter(|line| line.contains("listener=SSL "))
                .filter(|line| line.contains("event=\"login"))
                .map(str::to_owned),
        )
    };
    let before = logins().len();
    secured.files.try_openssl(&format!("s_client -connect {} -cert {name}.pem -key {name}.key {flags}", secured.ssl));
    until(name, || logins().len() > before);
    logins().remove(before)
}

fn metric(secured: &Secured, name: &str) -> Option<f64> {
    let page = secured.node.http_get("/metrics");
    page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

#[test]
fn the_client_certificates_that_java_accepts_log_in() {
    let secured = Secured::start(&["ssl.client.auth=required"]);
    let files = &secured.files;
    create(files, "ca384", "P-384", "-x509 -subj /CN=ca384");
    create(files, "ca521", "P-521", "-x509 -subj /CN=ca521");
    files.create_ca("foreign");
    let kinds = [
        ("p256-sha512", "P-256", by("ca") + " -sha512"),
        ("p384-sha512", "P-256", by("ca384") + " -sha512"),
        ("p521-sha256", "P-256", by("ca521") + " -sha256"),
        ("p521-sha384", "P-256", by("ca521") + " -sha384"),
        ("p521-key", "P-521", by("ca521") + " -sha512"),
        ("policies", "P-256", by("ca") + " -addext certificatePolicies=critical,1.2.3"),
        ("marked-ca", "P-256", by("ca").replace("FALSE", "TRUE")),
        ("self-signed", "P-256", "-x509".to_owned()),
        ("listed", "P-256", by("foreign")),
    ];
    for (name, key, flags) in &kinds {
        create(files, name, key, &format!("-subj /CN={name} {flags}"));
    }
    create_version_1(files, "version-1", "ca");
    create(files, "nameless", "P-256", &format!("-subj / {} -addext subjectAltName=critical,DNS:a", by("ca")));
    trust(&secured, &["ca", "ca384", "ca521", "self-signed", "listed"]);

    let named = kinds.iter().map(|(name, ..)| *name).chain(["version-1"]).map(|name| (name, format!("CN={name}")));
    for (name, user) in named.chain([("nameless", String::new())]) {
        for version in ["-tls1_2", "-tls1_3"] {
            let line = log_in(&secured, name, version);
            assert!(line.contains(&format!(r#"event="login" principal="User:{user}""#)), "{name} {version}: {line}");
        }
    }
}

/// Method: `twin` has the name of a trusted CA and another key.
#[test]
fn a_refused_client_certificate_is_logged_with_its_cause() {
    let secured = Secured::start(&["ssl.client.auth=required"]);
    let files = &secured.files;
    create(files, "ca521", "P-521", "-x509 -subj /CN=ca521");
    create(files, "twin", "P-521", "-x509 -subj /CN=ca521");
    create(files, "ca448", "ed448", "-x509 -subj /CN=ca448");
    create_version_1(files, "version-1", "ca");
    create_version_1(files, "forged-version-1", "twin");
    let kinds = [
        ("forged", "P-256", by("twin") + " -sha512", "BadSignature"),
        ("unlisted", "P-256", "-x509".to_owned(), "UnknownIssuer"),
        ("server-only", "P-256", by("ca") + " -addext extendedKeyUsage=serverAuth", "InvalidPurpose"),
        ("critical", "P-256", by("ca") + " -addext 1.2.3=critical,DER:0500", "UnsupportedCriticalExtension"),
        ("sha1", "P-256", by("ca") + " -sha1", "ecdsa-with-SHA1"),
        ("short", "rsa:1024", by("ca"), "RSA of 1024 bits"),
        ("edwards", "P-256", by("ca448"), "ed448"),
    ];
    for (name, key, flags, _) in &kinds {
        create(files, name, key, &format!("-subj /CN={name} {flags}"));
    }
    create_version_1(files, "by-a-client", "version-1");
    trust(&secured, &["ca", "ca521", "ca448"]);

    let others = [("forged-version-1", "BadSignature"), ("by-a-client", "invalid peer certificate")];
    for (name, cause) in kinds.iter().map(|(name, _, _, cause)| (*name, *cause)).chain(others) {
        let chain = if name == "by-a-client" { " -cert_chain version-1.pem" } else { "" };
        let line = log_in(&secured, name, &format!("-tls1_2 -cipher DEFAULT@SECLEVEL=0{chain}"));
        assert!(line.contains("login_failed") && line.contains(cause), "{name}: {line}");
    }
}

#[test]
fn a_listed_client_cannot_sign_itself_another_name() {
    let secured = Secured::start(&["ssl.client.auth=required"]);
    let files = &secured.files;
    create(files, "issued", "P-256", &format!("-subj /CN=issued {}", by("ca")));
    create(
        files,
        "self-signed",
        "P-256",
        "-x509 -config /dev/null -subj /CN=self-signed -addext subjectKeyIdentifier=hash",
    );
    create_version_1(files, "version-1", "ca");
    let listed = ["issued", "self-signed", "version-1"];
    trust(&secured, &listed);

    for name in listed {
        let line = log_in(&secured, name, "-tls1_3");
        assert!(line.contains(&format!(r#"event="login" principal="User:CN={name}""#)), "{line}");

        create(files, "admin", "P-256", &format!("-config /dev/null -subj /CN=admin {}", by(name)));
        let line = log_in(&secured, "admin", "-tls1_3");
        assert!(line.contains("login_failed") && line.contains(&format!("CN={name} is not a CA")), "{line}");
    }
}

#[test]
fn the_first_login_with_a_certificate_that_can_issue_is_a_warning() {
    let secured = Secured::start(&["ssl.client.auth=required"]);
    for (name, mark) in [("plain", "FALSE"), ("issuer", "TRUE")] {
        let flags = format!("-x509 -config /dev/null -subj /CN={name} -addext basicConstraints=critical,CA:{mark}");
        create(&secured.files, name, "P-256", &flags);
    }
    trust(&secured, &["plain", "issuer"]);

    for (name, warning_count) in [("plain", 0), ("issuer", 1), ("issuer", 1)] {
        assert!(log_in(&secured, name, "-tls1_3").contains(r#"event="login""#));
        assert_eq!(secured.node.log().matches("can sign others").count(), warning_count, "{name}");
    }
}

#[test]
fn monitoring_describes_the_certificate_in_use_and_reports_a_rejected_file() {
    let secured = Secured::start(&[]);
    let files = &secured.files;
    let days_left = || (metric(&secured, "thalweg_certificate_remaining_seconds").unwrap() / 86_400.0).ceil();
    let rejected = || metric(&secured, "thalweg_certificate_files_rejected");
    files.issue("renewed", "/CN=server", "ca", 90);
    fs::rename(files.path("renewed.pem"), files.path("server.pem")).unwrap();
    secured.until_logged("the key does not match");
    assert_eq!((days_left(), rejected()), (2.0, Some(1.0)));
    let doctor = Cli::at(secured.node.addr()).run("doctor");
    assert!(doctor.code == 1 && doctor.out.contains("server.pem cannot be loaded"), "{doctor:?}");

    // No listener asks for client certificates, so the 30 days of the trust store do not count.
    fs::rename(files.path("renewed.key"), files.path("server.key")).unwrap();
    until("the renewal is reported", || (days_left(), rejected()) == (90.0, Some(0.0)));
}
