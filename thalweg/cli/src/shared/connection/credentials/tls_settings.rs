//! The `ssl.*` keys of a properties file, in the spellings of Java and librdkafka.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use thalweg_common::values;
use thalweg_security::Secret;
use thalweg_security::stores::{ClientStores, Passwords, Store, allowed_cipher_suites};

/// The files, which flags can name too.
pub(crate) struct TlsFiles {
    pub ca: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
}

/// The settings that have no flag. `Debug` shows none of them.
#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct TlsSettings {
    ca_pem: Option<String>,
    certificate_pem: Option<String>,
    key_pem: Option<String>,
    truststore_password: Option<String>,
    keystore_password: Option<String>,
    key_password: Option<String>,
    accepts_any_name: bool,
    cipher_suites: Option<Vec<u16>>,
}

impl TlsSettings {
    /// Removes the keys that it applies.
    pub(crate) fn take(pairs: &mut BTreeMap<String, String>) -> Result<(TlsFiles, TlsSettings), String> {
        let mut any = |keys: &[&str]| keys.iter().find_map(|key| pairs.remove(*key).filter(|value| !value.is_empty()));
        if let Some(key) =
            ["ssl.crl.location", "ssl.engine.factory.class"].into_iter().find(|key| any(&[*key]).is_some())
        {
            return Err(format!("{key} is not supported; remove it"));
        }
        for key in ["ssl.truststore.type", "ssl.keystore.type"] {
            if any(&[key]).is_some_and(|kind| !STORE_TYPES.contains(&kind.to_ascii_uppercase().as_str())) {
                return Err(format!(
                    "{key} must be JKS, PKCS12 or PEM; convert the store with `keytool -importkeystore`"
                ));
            }
        }
        let mut path = |keys: &[&str]| any(keys).map(|path| values::path(path.into())).transpose();
        let files = TlsFiles {
            ca: path(&["ssl.truststore.location", "ssl.ca.location"])?,
            certificate: path(&["ssl.keystore.location", "ssl.certificate.location"])?,
            key: path(&["ssl.key.location"])?,
        };
        let (versions, suites) = (any(&["ssl.enabled.protocols"]), any(&["ssl.cipher.suites"]));
        let allowed = allowed_cipher_suites(versions.as_deref(), suites.as_deref())?;
        let mut settings = TlsSettings {
            ca_pem: any(&["ssl.truststore.certificates", "ssl.ca.pem"]),
            certificate_pem: any(&["ssl.keystore.certificate.chain", "ssl.certificate.pem"]),
            key_pem: any(&["ssl.keystore.key", "ssl.key.pem"]),
            truststore_password: any(&["ssl.truststore.password"]),
            keystore_password: any(&["ssl.keystore.password"]),
            key_password: any(&["ssl.key.password"]),
            accepts_any_name: false,
            cipher_suites: (allowed != allowed_cipher_suites(None, None)?).then_some(allowed),
        };
        settings.check(&files)?;
        let algorithm = pairs.get(IDENTIFICATION).map(|name| name.to_ascii_lowercase());
        match algorithm.as_deref() {
            // The key stays among the unused ones, which the command lists.
            Some("" | "none") if files.ca.is_none() && !settings.has_trust() => return Ok((files, settings)),
            Some("" | "none") => settings.accepts_any_name = true,
            Some("https") | None => {}
            Some(_) => return Err(format!("{IDENTIFICATION} must be https, or empty without quotes")),
        }
        pairs.remove(IDENTIFICATION);
        Ok((files, settings))
    }

    fn check(&self, files: &TlsFiles) -> Result<(), String> {
        for (key, text, file) in [
            (CA_TEXT, &self.ca_pem, &files.ca),
            (CERTIFICATE_TEXT, &self.certificate_pem, &files.certificate),
            (KEY_TEXT, &self.key_pem, &files.key),
        ] {
            if text.is_some() && file.is_some() {
                return Err(format!("{key} is given both as PEM text and as a file; remove one"));
            }
        }
        if self.key_pem.is_some() && files.certificate.is_none() && !self.has_certificate() {
            return Err(format!("{KEY_TEXT} needs {CERTIFICATE_TEXT}"));
        }
        Ok(())
    }

    /// A file overrides PEM text.
    pub(crate) fn stores(&self, files: TlsFiles) -> ClientStores {
        let secret = |text: &Option<String>| text.clone().map(Secret::new);
        let store = |file: Option<PathBuf>, name: &'static str, text: &Option<String>| {
            file.map(Store::File).or_else(|| secret(text).map(|text| Store::Pem { name, text }))
        };
        let is_overridden = files.certificate.is_some() && self.has_certificate();
        ClientStores {
            trust: store(files.ca, CA_TEXT, &self.ca_pem),
            certificate: store(files.certificate, CERTIFICATE_TEXT, &self.certificate_pem),
            key: store(files.key, KEY_TEXT, if is_overridden { &None } else { &self.key_pem }),
            passwords: Passwords {
                trust_store: secret(&self.truststore_password),
                key_store: secret(&self.keystore_password),
                key: secret(&self.key_password),
            },
            accepts_any_name: self.accepts_any_name,
            cipher_suites: self.cipher_suites.clone(),
        }
    }

    /// For a trust store from elsewhere, which must not inherit the weaker check.
    pub(crate) fn forget_trust(&mut self) {
        (self.ca_pem, self.accepts_any_name) = (None, false);
    }

    /// Fills the gaps from `fallback`.
    #[must_use]
    pub(crate) fn or(self, fallback: TlsSettings) -> TlsSettings {
        TlsSettings {
            key_pem: self.key_pem.or(fallback.key_pem.filter(|_| self.certificate_pem.is_none())),
            ca_pem: self.ca_pem.or(fallback.ca_pem),
            certificate_pem: self.certificate_pem.or(fallback.certificate_pem),
            truststore_password: self.truststore_password.or(fallback.truststore_password),
            keystore_password: self.keystore_password.or(fallback.keystore_password),
            key_password: self.key_password.or(fallback.key_password),
            accepts_any_name: self.accepts_any_name || fallback.accepts_any_name,
            cipher_suites: self.cipher_suites.or(fallback.cipher_suites),
        }
    }

    pub(crate) fn has_trust(&self) -> bool {
        self.ca_pem.is_some()
    }

    pub(crate) fn has_certificate(&self) -> bool {
        self.certificate_pem.is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == TlsSettings::default()
    }
}

impl fmt::Debug for TlsSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsSettings").finish_non_exhaustive()
    }
}

const CA_TEXT: &str = "ssl.truststore.certificates";
const CERTIFICATE_TEXT: &str = "ssl.keystore.certificate.chain";
const KEY_TEXT: &str = "ssl.keystore.key";
const IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";
const STORE_TYPES: [&str; 4] = ["JKS", "JCEKS", "PKCS12", "PEM"];
