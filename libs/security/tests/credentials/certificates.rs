//! Certificate files as the `openssl` command writes them, and as people then join, edit and copy them.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

use thalweg_security::authority::Authority;
use thalweg_security::certified::{Certified, Trust};
use thalweg_security::distinguished_name;
use thalweg_security::subject::{Subject, now};
use thalweg_security::tls::{Identity, ServerFiles};

/// `root` signed `policy`, which signed `issuing`, which signed `leaf`.
pub(crate) struct Company(pub tempfile::TempDir);

impl Company {
    pub(crate) fn new() -> Company {
        let company = Company(tempfile::tempdir().unwrap());
        company.issue("root", "-days 400");
        company.issue("policy", "-days 300 -CA root.pem -CAkey root.key");
        company.issue("issuing", "-days 2 -CA policy.pem -CAkey policy.key");
        company.issue("leaf", "-days 100 -CA issuing.pem -CAkey issuing.key -addext basicConstraints=CA:FALSE");
        company
    }

    pub(crate) fn issue(&self, name: &str, flags: &str) {
        let key = format!("-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key");
        self.openssl(&format!("req -x509 {key} -subj /CN={name} -out {name}.pem {flags}"));
    }

    fn renew_issuing(&self) {
        self.openssl(
            "req -x509 -key issuing.key -subj /CN=issuing -days 200 -CA policy.pem -CAkey policy.key -out renewed.pem",
        );
    }

    pub(crate) fn openssl(&self, line: &str) {
        let ran = Command::new("openssl").current_dir(self.0.path()).args(line.split(' ')).output().unwrap();
        assert!(ran.status.success(), "{line}: {ran:?}");
    }

    pub(crate) fn cat(&self, names: &str) -> String {
        names.split(' ').map(|name| fs::read_to_string(self.0.path().join(name)).unwrap()).collect()
    }

    pub(crate) fn file(&self, contents: impl AsRef<[u8]>) -> PathBuf {
        let path = self.0.path().join("file");
        fs::write(&path, contents).unwrap();
        path
    }

    pub(crate) fn trust(&self, names: &str) -> Trust {
        Trust::load(&self.file(self.cat(names))).unwrap()
    }

    fn key_store(&self, names: &str) -> ServerFiles {
        let path = self.file(self.cat(names));
        let identity = Identity { certificate: path.clone(), key: path };
        ServerFiles { identity, client_ca: None, requires_client_certificate: false }
    }

    fn chain_expiry(&self, names: &str) -> SystemTime {
        self.key_store(names).load_served().unwrap().chain_expires_at
    }
}

fn certified(text: &str) -> Certified {
    Certified::from_pem(text.as_bytes(), text.as_bytes()).unwrap()
}

fn names(certified: &Certified) -> String {
    let subjects = certified.key.cert.iter().map(|one| distinguished_name::subject(one).unwrap().replace("CN=", ""));
    subjects.collect::<Vec<_>>().join(" ")
}

fn days_until(time: SystemTime) -> u64 {
    time.duration_since(now()).unwrap().as_secs().div_ceil(86_400)
}

#[test]
fn the_chain_is_that_of_the_key_in_any_order_and_without_strangers() {
    let company = Company::new();
    company.issue("stranger", "-days 1");
    for files in [
        "leaf.pem issuing.pem policy.pem root.pem leaf.key",
        "root.pem leaf.key policy.pem stranger.pem issuing.pem root.pem leaf.pem",
        "stranger.key stranger.pem leaf.pem leaf.key root.pem issuing.pem policy.pem",
    ] {
        assert_eq!(names(&certified(&company.cat(files))), "leaf issuing policy root", "{files}");
        assert_eq!(days_until(company.chain_expiry(files)), 2, "{files}");
    }
}

#[test]
fn a_renewed_intermediate_replaces_the_old_one() {
    let company = Company::new();
    company.renew_issuing();
    for files in ["leaf.key leaf.pem issuing.pem renewed.pem", "leaf.key leaf.pem renewed.pem issuing.pem"] {
        assert_eq!(names(&certified(&company.cat(files))), "leaf issuing");
        assert_eq!(days_until(company.chain_expiry(files)), 100, "{files}");
    }
    let old = certified(&company.cat("leaf.key leaf.pem issuing.pem policy.pem"));
    assert_eq!(days_until(company.trust("root.pem").accepts_until(&old)), 2);
    assert_eq!(days_until(company.trust("issuing.pem").accepts_until(&old)), 100);
    let trust = company.trust("issuing.pem renewed.pem root.pem");
    assert_eq!(days_until(trust.expires_at()), 200);
    assert_eq!(old.with_issuers(&trust).to_pem().expose(), company.cat("leaf.pem renewed.pem policy.pem leaf.key"));
}

#[test]
fn an_expired_ca_neither_replaces_a_valid_chain_nor_counts_in_a_trust_store() {
    let company = Company::new();
    company.openssl("req -new -key issuing.key -subj /CN=issuing -out request");
    company.openssl("x509 -req -in request -CA policy.pem -CAkey policy.key -days 0 -out expired.pem");
    let valid = company.key_store("leaf.key leaf.pem issuing.pem").load_served().unwrap();
    let files = company.key_store("leaf.key leaf.pem expired.pem");
    assert!(files.reload(&valid).unwrap_err().to_string().contains("chain has expired"));
    assert!(files.reload(&files.load_served().unwrap()).is_ok());

    let files = company.key_store("leaf.key leaf.pem expired.pem root.pem");
    let served = ServerFiles { client_ca: Some(files.identity.key.clone()), ..files }.load_served().unwrap();
    assert_eq!(served.client_ca_expires_at(now()).map(days_until), Some(100));
}

#[test]
fn an_expired_cross_certificate_is_not_served_beside_its_root() {
    let company = Company::new();
    company.issue("older", "-days 9");
    company.openssl("req -new -key root.key -subj /CN=root -out request");
    company.openssl("x509 -req -in request -CA older.pem -CAkey older.key -days 0 -out cross.pem");
    let text = company.cat("leaf.key leaf.pem issuing.pem policy.pem cross.pem root.pem");
    assert_eq!(names(&certified(&text)), "leaf issuing policy root");
}

#[test]
fn a_certificate_for_clients_does_not_replace_one_for_servers() {
    let company = Company::new();
    company.issue("client", "-days 9 -CA issuing.pem -CAkey issuing.key -addext extendedKeyUsage=clientAuth");
    let valid = company.key_store("leaf.key leaf.pem").load_served().unwrap();
    assert!(company.key_store("client.key client.pem").reload(&valid).unwrap_err().to_string().contains("serverAuth"));
}

#[test]
fn a_ca_issues_with_all_its_intermediates_in_either_order_of_its_file() {
    let company = Company::new();
    company.openssl("ec -in issuing.key -out traditional.key");
    for (files, key) in
        [("issuing.pem policy.pem root.pem", "issuing.key"), ("root.pem policy.pem issuing.pem", "traditional.key")]
    {
        let authority = Authority::new(company.trust(files), company.cat(key).as_bytes()).unwrap();
        let issued = authority.issue(&Subject::client("a"), &[], Duration::from_secs(3_600)).unwrap();
        assert_eq!(names(&issued.certified().unwrap()), "a issuing policy");
        assert_eq!(authority.trust().issuer(), company.trust("issuing.pem").issuer());
    }
    // During a rotation the old key must stop issuing when the new CA moves to the front.
    company.issue("next", "-days 1");
    assert!(Authority::new(company.trust("next.pem issuing.pem"), company.cat("issuing.key").as_bytes()).is_err());
}

/// Method: openssl writes the form that keytool does.
#[test]
fn an_ec_key_without_its_public_part_loads() {
    let company = Company::new();
    company.openssl("ec -in leaf.key -no_public -out bare.key");
    company.openssl("pkcs8 -topk8 -nocrypt -in bare.key -out java.key");
    assert!(company.cat("java.key").len() < company.cat("leaf.key").len() - 64);
    assert_eq!(names(&certified(&company.cat("leaf.pem java.key"))), "leaf");
}

#[test]
fn every_certificate_of_a_joined_or_edited_file_is_read() {
    let company = Company::new();
    let [a, b, other] = ["root.pem", "policy.pem", "issuing.pem"].map(|name| company.cat(name));
    let both = format!("{a}{b}");
    let utf16 = |text: String| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    for (form, bytes) in [
        ("no final newline", format!("{}{}", a.trim_end(), b.trim_end()).into_bytes()),
        ("byte order marks", format!("\u{feff}{a}\u{feff}{b}").replace('\n', "\r\n").into_bytes()),
        ("indented", format!("{a}  {}", b.replace('\n', " \n  ")).into_bytes()),
        ("one line", both.replace('\n', " ").into_bytes()),
        ("UTF-16", utf16(format!("\u{feff}{both}"))),
        ("Windows-1252 between", [a.as_bytes(), b"friendlyName: caf\xe9\n", b.as_bytes()].concat()),
        ("empty lines", both.replace('\n', "\r\r\n").into_bytes()),
        ("other label", format!("{a}{}", b.replace("CERTIFICATE", "TRUSTED CERTIFICATE")).into_bytes()),
        ("text between", format!("Alias name: FRONT-END CA\n---\n{a}\n*****\n{b}done").into_bytes()),
        ("commented out", format!("{a}#{}\n{b}#{other}", other.replace('\n', "\n# ")).into_bytes()),
    ] {
        assert_eq!(Trust::load(&company.file(bytes)).map(|trust| trust.to_pem()), Ok(both.clone()), "{form}");
    }
    let [narrow, wide] = [a.into_bytes(), utf16(format!("\u{feff}{b}"))];
    for mixed in [[&narrow[..], &wide].concat(), [&wide[..], &narrow].concat()] {
        assert!(Trust::load(&company.file(mixed)).is_err_and(|error| error.to_string().contains("mixes encodings")));
    }
}

#[test]
fn a_damaged_section_refuses_the_whole_file_and_names_its_line() {
    let company = Company::new();
    company.openssl("crl2pkcs7 -nocrl -certfile issuing.pem -out issuing.p7b");
    let (good, last) = (company.cat("leaf.key leaf.pem"), company.cat("issuing.pem"));
    let without_line = |skipped: usize| last.replace(last.split_inclusive('\n').nth(skipped).unwrap(), "");
    let cuts = (1..last.trim_end().len()).map(|length| last[..length].to_owned());
    let edits = [without_line(2), last.replacen("-----", "\u{2014}\u{2013}", 1), company.cat("issuing.p7b")];
    let line = format!("line {}", good.lines().count() + 1);
    for damaged in cuts.chain(edits) {
        let text = format!("{good}{damaged}");
        let error = Certified::from_pem(text.as_bytes(), text.as_bytes()).expect_err(&damaged).to_string();
        assert!(error.contains(&line), "{error}: {damaged}");
    }
    assert!(Trust::load(&company.file(format!("{good}{}", without_line(0)))).is_err());
}
