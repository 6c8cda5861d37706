//! Stores as keytool and OpenSSL write them.
//!
//! keytool 17 made those in the fuzz corpus, all for one self-signed key. `key-legacy.p12` has the algorithms of Java 8.

use std::fs;
use std::path::{Path, PathBuf};

use thalweg_security::Secret;
use thalweg_security::stores::{ClientStores, Passwords, Store};

use crate::certificates::Company;

fn of_keytool(name: &str) -> PathBuf {
    Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../../tests/fuzz/corpus/key_stores").join(name)
}

/// One file as both stores.
fn stores(path: PathBuf, password: Option<&str>, key_password: Option<&str>) -> ClientStores {
    let [key_store, key] = [password, key_password].map(|text| text.map(|text| Secret::new(text.to_owned())));
    ClientStores {
        trust: Some(Store::File(path.clone())),
        certificate: Some(Store::File(path)),
        passwords: Passwords { trust_store: key_store.clone(), key_store, key },
        ..ClientStores::default()
    }
}

#[test]
fn all_formats_of_keytool_give_the_same_entries() {
    let jks = stores(of_keytool("key.jks"), PASSWORD, Some("another"));
    let (trust, identity) = (jks.trust_pem().unwrap(), jks.identity_pem().unwrap());
    assert!(!trust.as_ref().unwrap().contains("PRIVATE KEY"));
    ClientStores::from_pem(trust.as_deref(), identity.as_deref(), false).config().unwrap();
    for name in ["key-aes.p12", "key-legacy.p12", "key-no-mac.p12"] {
        assert_eq!(stores(of_keytool(name), PASSWORD, None).identity_pem().unwrap(), identity, "{name}");
    }
    for (name, password) in
        [("trust.p12", PASSWORD), ("trust.jks", PASSWORD), ("trust.jks", None), ("key-no-mac.p12", None)]
    {
        assert_eq!(stores(of_keytool(name), password, None).trust_pem().unwrap(), trust, "{name}");
    }
}

#[test]
fn an_error_names_the_password_that_does_not_fit() {
    for (name, password, setting) in [
        ("trust.jks", Some("hunter2"), "ssl.truststore.password"),
        ("trust.p12", Some("hunter2"), "ssl.truststore.password"),
        ("key-legacy.p12", None, "ssl.truststore.password"),
        ("key.jks", PASSWORD, "ssl.key.password"),
    ] {
        let error = stores(of_keytool(name), password, None).config().unwrap_err().to_string();
        assert!(error.contains(name) && error.contains(setting) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn the_stores_and_encrypted_keys_of_openssl_open() {
    let company = Company::new();
    let expected = Some(company.cat("leaf.pem issuing.pem leaf.key"));
    for flags in
        ["-macalg sha512", "-certpbe NONE -keypbe NONE -nomaciter", "-certpbe PBE-SHA1-3DES -keypbe aes-128-cbc"]
    {
        company.openssl(&format!(
            "pkcs12 -export -in leaf.pem -inkey leaf.key -certfile issuing.pem -passout pass:grün -out store {flags}"
        ));
        let stores = stores(company.0.path().join("store"), Some("grün"), None);
        assert_eq!(stores.identity_pem().unwrap(), expected, "{flags}");
        assert_eq!(stores.trust_pem().unwrap(), Some(company.cat("leaf.pem")), "a key's issuers are not trusted");
    }
    for flags in ["-v2 aes-192-cbc", "-v2 des3 -v2prf hmacWithSHA1", "-v1 PBE-SHA1-3DES"] {
        company.openssl(&format!("pkcs8 -topk8 -in leaf.key -passout pass:changeit -out locked {flags}"));
        let path = company.file(company.cat("locked leaf.pem issuing.pem"));
        assert_eq!(stores(path, None, PASSWORD).identity_pem().unwrap(), expected, "{flags}");
    }
}

/// Tries fewer changes than the replay of the other targets, because each one is decrypted.
#[test]
fn damaged_stores_are_read_or_refused() {
    for entry in fs::read_dir(of_keytool("")).unwrap() {
        let mut bytes = fs::read(entry.unwrap().path()).unwrap();
        for at in 0..bytes.len() {
            crate::security_targets::key_stores(&bytes[..at]);
            bytes[at] ^= 0x82;
            crate::security_targets::key_stores(&bytes);
            bytes[at] ^= 0x82;
        }
    }
}

const PASSWORD: Option<&str> = Some("changeit");
