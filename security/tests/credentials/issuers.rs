//! Which certificates of a trust store vouch for others.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};

use crate::certificates::Company;
use crate::servers::{connect, trusting};

/// Creates `NAME.pem` for `KEY.key`, with no extensions but those in `flags`.
fn create(company: &Company, name: &str, key: &str, flags: &str) {
    company.openssl(&format!("req -x509 -config /dev/null -key {key}.key -out {name}.pem {flags}"));
}

/// What a client says of the chain in `server.pem`, and a node as client and as server.
fn verdicts(company: &Company, trusted: &str) -> [bool; 3] {
    let (trust, pem) = (company.trust(trusted), company.cat("server.pem"));
    let chain = Vec::from_iter(CertificateDer::pem_slice_iter(pem.as_bytes()).map(Result::unwrap));
    [
        connect(company, trusting(company, trusted, false), "a").is_ok(),
        trust.verify_server(&chain[0], &chain[1..]).is_ok(),
        trust.client_verifier().verify_client_cert(&chain[0], &chain[1..], UnixTime::now()).is_ok(),
    ]
}

#[test]
fn only_a_ca_vouches_for_others() {
    let company = Company::new();
    // From OpenSSL 3.2 on, version 1 needs a flag.
    let help = std::process::Command::new("openssl").args(["req", "-help"]).output().unwrap();
    let has_flag = String::from_utf8_lossy(&[help.stdout, help.stderr].concat()).contains("-x509v1");
    let version_1 = if has_flag { "-x509v1" } else { "-x509" };
    for (flags, is_ca) in [
        ("-addext basicConstraints=CA:TRUE".to_owned(), true),
        (format!("{BY_ROOT} -addext basicConstraints=CA:TRUE -addext keyUsage=keyCertSign"), true),
        (version_1.to_owned(), true),
        (NO_CA.to_owned(), false),
        (format!("{BY_ROOT} {NO_CA}"), false),
        ("-addext keyUsage=keyCertSign".to_owned(), false),
        (format!("{BY_ROOT} -addext basicConstraints=CA:TRUE -addext keyUsage=digitalSignature"), false),
        (format!("{BY_ROOT} {version_1}"), false),
        (format!("{BY_ROOT} {version_1} -subj /CN=root"), false),
    ] {
        create(&company, "listed", "policy", &format!("-subj /CN=listed {flags}"));
        create(&company, "server", "leaf", &format!("-subj /CN=a -CA listed.pem -CAkey policy.key {NO_CA}"));
        assert_eq!(verdicts(&company, "listed.pem"), [is_ca; 3], "{flags}");

        std::fs::write(company.0.path().join("server.pem"), company.cat("server.pem listed.pem")).unwrap();
        assert_eq!(verdicts(&company, "root.pem listed.pem"), [is_ca; 3], "as an intermediate: {flags}");
    }
}

/// Method: `namesake` is a CA with the same subject, whose key does not fit the signature.
#[test]
fn a_listed_certificate_vouches_for_itself() {
    let company = Company::new();
    company.issue("namesake", "-subj /CN=a");
    for flags in [NO_CA, "-addext subjectKeyIdentifier=hash", &format!("{BY_ROOT} {NO_CA}")] {
        create(&company, "server", "leaf", &format!("-subj /CN=a {flags}"));
        for (trusted, is_accepted) in [("server.pem", true), ("namesake.pem server.pem", true), ("leaf.pem", false)] {
            assert_eq!(verdicts(&company, trusted), [is_accepted; 3], "{trusted}: {flags}");
        }
    }
}

const BY_ROOT: &str = "-CA root.pem -CAkey root.key";
const NO_CA: &str = "-addext basicConstraints=CA:FALSE";
