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

/// From OpenSSL 3.2 on, version 1 needs a flag.
fn version_1() -> &'static str {
    let help = std::process::Command::new("openssl").args(["req", "-help"]).output().unwrap();
    let has_flag = String::from_utf8_lossy(&[help.stdout, help.stderr].concat()).contains("-x509v1");
    if has_flag { "-x509v1" } else { "-x509" }
}

#[test]
fn only_a_ca_vouches_for_others() {
    let company = Company::new();
    let version_1 = version_1();
    for (flags, is_ca) in [
        ("-addext basicConstraints=CA:TRUE".to_owned(), true),
        (format!("{BY_ROOT} -addext basicConstraints=CA:TRUE -addext keyUsage=keyCertSign"), true),
        (version_1.to_owned(), true),
        (NO_CA.to_owned(), false),
        (format!("{BY_ROOT} {NO_CA}"), false),
        ("-addext keyUsage=keyCertSign".to_owned(), false),
        (format!("{BY_ROOT} -addext basicConstraints=CA:TRUE -addext keyUsage=digitalSignature"), true),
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

#[test]
fn an_intermediate_that_is_not_listed_needs_key_cert_sign() {
    let company = Company::new();
    for (usage, is_ca) in [("keyCertSign", true), ("digitalSignature", false)] {
        company.issue("middle", &format!("{BY_ROOT} -addext keyUsage={usage}"));
        create(&company, "server", "leaf", &format!("-subj /CN=a -CA middle.pem -CAkey middle.key {NO_CA}"));
        std::fs::write(company.0.path().join("server.pem"), company.cat("server.pem middle.pem")).unwrap();
        assert_eq!(verdicts(&company, "root.pem"), [is_ca; 3], "{usage}");
    }
}

/// Method: `old` signs itself and `namesake`, which has the same subject and the same kind of key.
#[test]
fn version_1_issues_only_if_its_own_key_signed_it() {
    let (company, version_1) = (Company::new(), version_1());
    let pss = ["-sigopt rsa_padding_mode:pss", "-sha512 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:20"];
    for (key, signatures) in [
        ("RSA", &["-md5", "-sha1", "-sha256", pss[0], pss[1]][..]),
        ("EC -pkeyopt ec_paramgen_curve:P-256", &["-sha1", "-sha224", "-sha512"]),
        ("EC -pkeyopt ec_paramgen_curve:P-384", &["-sha1"]),
    ] {
        for name in ["old", "namesake"] {
            company.openssl(&format!("genpkey -algorithm {key} -out {name}.key"));
        }
        for signature in signatures {
            let flags = format!("-subj /CN=old {version_1} {signature}");
            create(&company, "old", "old", &flags);
            create(&company, "namesake", "namesake", &format!("{flags} -CA old.pem -CAkey old.key"));
            for (name, is_ca) in [("old", *signature != "-sha224"), ("namesake", false)] {
                create(&company, "server", "leaf", &format!("-subj /CN=a -CA {name}.pem -CAkey {name}.key {NO_CA}"));
                assert_eq!(verdicts(&company, &format!("{name}.pem")), [is_ca; 3], "{name}: {key} {signature}");
            }
        }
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
