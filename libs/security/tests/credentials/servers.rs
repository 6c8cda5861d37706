//! Which servers a client accepts under a trust store of its own. The handshakes run in memory.

use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConnection, Connection, ProtocolVersion, ServerConfig, ServerConnection};
use thalweg_security::stores::{ClientStores, allowed_cipher_suites};
use thalweg_security::tls::provider;

use crate::certificates::Company;

/// The server has `server.pem` and `leaf.key`. Both versions of TLS must agree.
pub(crate) fn connect(company: &Company, mut stores: ClientStores, host: &'static str) -> Result<(), String> {
    let chain = CertificateDer::pem_slice_iter(company.cat("server.pem").as_bytes()).map(Result::unwrap).collect();
    let key = PrivateKeyDer::from_pem_slice(company.cat("leaf.key").as_bytes()).unwrap();
    let key = CertifiedKey::new(chain, provider().key_provider.load_private_key(key).unwrap());
    let server = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().unwrap();
    let server = Arc::new(server.with_no_client_auth().with_cert_resolver(Arc::new(SingleCertAndKey::from(key))));
    let [old, new] =
        [("TLSv1.2", ProtocolVersion::TLSv1_2), ("TLSv1.3", ProtocolVersion::TLSv1_3)].map(|(name, version)| {
            stores.cipher_suites = Some(allowed_cipher_suites(Some(name), None).unwrap());
            let config = stores.config().map_err(|error| error.to_string())?;
            let mut from = Connection::from(ClientConnection::new(config, host.try_into().unwrap()).unwrap());
            let mut to = Connection::from(ServerConnection::new(Arc::clone(&server)).unwrap());
            while from.is_handshaking() || to.is_handshaking() {
                let mut bytes = Vec::new();
                from.write_tls(&mut bytes).unwrap();
                assert!(!bytes.is_empty() && to.read_tls(&mut bytes.as_slice()).unwrap() == bytes.len());
                to.process_new_packets().map_err(|error| error.to_string())?;
                std::mem::swap(&mut from, &mut to);
            }
            assert_eq!(from.protocol_version(), Some(version));
            Ok::<(), String>(())
        });
    assert_eq!(old.is_ok(), new.is_ok(), "{old:?}, {new:?}");
    new
}

pub(crate) fn trusting(company: &Company, file: &str, accepts_any_name: bool) -> ClientStores {
    ClientStores::from_pem(Some(&company.cat(file)), None, accepts_any_name)
}

/// The certificate is marked `CA:TRUE`, as `openssl req -x509` does by default.
fn certify(company: &Company, ca: &str, subject_and_flags: &str) {
    company.openssl(&format!(
        "req -x509 -key leaf.key -out server.pem -CA {ca}.pem -CAkey {ca}.key -subj {subject_and_flags}"
    ));
}

#[test]
fn the_cn_names_the_host_unless_a_dns_name_does() {
    let company = Company::new();
    for (subject, accepted, refused) in [
        ("/CN=Kafka", "kafka", "kafka.example"),
        ("/CN=a/CN=b", "b", "a"),
        ("/CN=*.example", "a.example", "a.b.example"),
        ("/CN=a -addext subjectAltName=DNS:kafka-*.example", "kafka-1.example", "a"),
        ("/CN=a -addext subjectAltName=IP:127.0.0.1", "a", "127.0.0.2"),
        ("/CN=127.0.0.2 -addext subjectAltName=IP:127.0.0.1", "127.0.0.1", "127.0.0.2"),
        ("/CN=* -addext subjectAltName=IP:127.0.0.1", "127.0.0.1", "a"),
    ] {
        certify(&company, "root", subject);
        let outcome = |host, any_name| connect(&company, trusting(&company, "root.pem", any_name), host);
        assert_eq!((outcome(accepted, false), outcome(refused, true)), (Ok(()), Ok(())), "{subject}");
        assert!(outcome(refused, false).unwrap_err().contains("not valid for name"), "{subject}");
    }
}

#[test]
fn the_name_constraints_of_a_ca_bind_the_cn() {
    let company = Company::new();
    company.issue("bound", "-addext nameConstraints=permitted;DNS:in.example");
    for (host, is_accepted) in [("a.in.example", true), ("a.out.example", false)] {
        certify(&company, "bound", &format!("/CN={host}"));
        assert_eq!(connect(&company, trusting(&company, "bound.pem", false), host).is_ok(), is_accepted, "{host}");
    }
}

/// OpenSSL before 3.2 writes version 1 for a certificate without extensions.
#[test]
fn old_and_self_made_certificates_pass_only_with_their_own_trust_store() {
    let company = Company::new();
    company.openssl("req -x509 -newkey rsa:2048 -nodes -keyout rsa.key -out rsa.pem -subj /CN=root");
    company.openssl("req -x509 -key policy.key -out namesake.pem -subj /CN=root");
    company.openssl("req -new -key leaf.key -subj /CN=a -out request");
    for (line, trusted) in [
        ("x509 -req -in request -CA root.pem -CAkey root.key", "root.pem"),
        ("x509 -req -in request -CA rsa.pem -CAkey rsa.key -sha1", "rsa.pem"),
        ("x509 -req -in request -CA root.pem -CAkey root.key", "server.pem"),
        ("req -x509 -key leaf.key -subj /CN=a", "server.pem"),
    ] {
        company.openssl(&format!("{line} -out server.pem"));
        assert_eq!(connect(&company, trusting(&company, trusted, false), "a"), Ok(()), "{line}");
        assert!(connect(&company, trusting(&company, trusted, false), "b").unwrap_err().contains("CN=a"), "{line}");
        assert!(connect(&company, trusting(&company, "namesake.pem", true), "a").is_err(), "{line}");
    }
}

#[test]
fn without_the_check_of_names_a_server_still_needs_its_key_and_its_purpose() {
    let company = Company::new();
    for (flags, cause) in
        [("-addext extendedKeyUsage=clientAuth", "InvalidPurpose"), ("-key policy.key", "BadSignature")]
    {
        certify(&company, "root", &format!("/CN=a {flags}"));
        for trusted in ["root.pem", "server.pem"] {
            let error = connect(&company, trusting(&company, trusted, true), "a").unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
