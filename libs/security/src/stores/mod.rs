//! Trust stores and key stores, in the formats that Kafka takes: PEM, JKS and PKCS #12.
//!
//! The contents decide the format, as in Java, whose default type opens both binary ones.

mod ber;
mod cipher_suites;
mod encryption;
mod jks;
mod pkcs12;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::PrivateKeyDer;
use thiserror::Error;

pub use self::cipher_suites::allowed_cipher_suites;
use crate::Secret;
use crate::chain::Certificate;
use crate::key_store::{KeyEntry, KeyError};
use crate::pem::{self, Contents};
use crate::server_verifier::ServerVerifier;
use crate::subject::now;
use crate::tls::{self, TlsError, invalid};

/// The TLS settings of a client.
#[derive(Clone, Debug, Default)]
pub struct ClientStores {
    /// `None`: the system's CAs, with the strict rules of the web.
    pub trust: Option<Store>,
    pub certificate: Option<Store>,
    /// `None`: the key is with the certificate.
    pub key: Option<Store>,
    pub passwords: Passwords,
    /// Applies only with `trust`, because a public CA gives any applicant a certificate for some name.
    pub accepts_any_name: bool,
    /// From [`allowed_cipher_suites`]. `None`: all.
    pub cipher_suites: Option<Vec<u16>>,
}

#[derive(Clone, Debug)]
pub enum Store {
    File(PathBuf),
    /// Errors call it `name`.
    Pem {
        name: &'static str,
        text: Secret,
    },
}

#[derive(Clone, Debug, Default)]
pub struct Passwords {
    pub trust_store: Option<Secret>,
    pub key_store: Option<Secret>,
    /// `None`: that of the key store.
    pub key: Option<Secret>,
}

/// What a store is opened for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Trust,
    Identity,
}

/// The DER contents of a binary store.
#[derive(Default)]
struct Entries {
    /// Those that Java trusts: the listed certificates, and each key's own.
    trusted: Vec<Vec<u8>>,
    /// The rest of the keys' chains.
    issuers: Vec<Vec<u8>>,
    keys: Vec<Vec<u8>>,
    encrypted_keys: Vec<Vec<u8>>,
}

#[derive(Debug, Error)]
enum StoreError {
    #[error("it is truncated or damaged, or is not PEM, JKS or PKCS #12; copy the file again")]
    Malformed,
    #[error("the password is missing or wrong, or the contents are damaged")]
    Password,
    #[error("{0} is not supported; convert it with `keytool -importkeystore -deststoretype PKCS12` or `openssl pkey`")]
    Unsupported(&'static str),
}

impl ClientStores {
    /// From the results of [`ClientStores::trust_pem`] and [`ClientStores::identity_pem`]. Opens no file of the caller's choice.
    pub fn from_pem(trust: Option<&str>, identity: Option<&str>, accepts_any_name: bool) -> ClientStores {
        let store = |name, text: &str| Store::Pem { name, text: Secret::new(text.to_owned()) };
        ClientStores {
            trust: trust.map(|text| store("the trust store", text)),
            certificate: identity.map(|text| store("the key store", text)),
            accepts_any_name,
            ..ClientStores::default()
        }
    }

    /// # Errors
    /// A store is missing or malformed, a password or the key does not match, or the client's certificate is not valid now.
    pub fn config(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let mut provider = Arc::unwrap_or_clone(tls::provider());
        if let Some(allowed) = &self.cipher_suites {
            provider.cipher_suites.retain(|suite| allowed.contains(&u16::from(suite.suite())));
        }
        let builder = ClientConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| TlsError(error.to_string()))?;
        let store = match &self.trust {
            None => tls::system_store()?,
            Some(store) => {
                tls::trust_store(store.name(), &self.open_certificates(store, Purpose::Trust)?.certificates)?
            }
        };
        let verifier = ServerVerifier { store, accepts_any_name: self.accepts_any_name };
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        Ok(Arc::new(match self.entry()? {
            Some(entry) => builder.with_client_cert_resolver(tls::resolver(&entry)),
            None => builder.with_no_client_auth(),
        }))
    }

    /// The trusted certificates, without any key that is stored beside them.
    ///
    /// # Errors
    /// As [`ClientStores::config`].
    pub fn trust_pem(&self) -> Result<Option<String>, TlsError> {
        Ok(self.trusted_certificates()?.as_deref().map(encode))
    }

    pub(crate) fn trusted_certificates(&self) -> Result<Option<Vec<Certificate>>, TlsError> {
        let Some(store) = &self.trust else { return Ok(None) };
        Ok(Some(self.open_certificates(store, Purpose::Trust)?.certificates))
    }

    /// The client's chain and its decrypted key, without the store's other entries.
    ///
    /// # Errors
    /// As [`ClientStores::config`].
    pub fn identity_pem(&self) -> Result<Option<String>, TlsError> {
        Ok(self.entry()?.map(|entry| {
            let label = match entry.key {
                PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
                PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
                _ => "PRIVATE KEY",
            };
            encode(&entry.chain) + &pem::encode(label, entry.key.secret_der())
        }))
    }

    pub(crate) fn entry(&self) -> Result<Option<KeyEntry>, TlsError> {
        let Some(store) = &self.certificate else { return Ok(None) };
        let contents = self.open_certificates(store, Purpose::Identity)?;
        let of_key = self.key.as_ref().map(|key| self.open(key, Purpose::Identity)).transpose()?;
        let key_name = self.key.as_ref().unwrap_or(store).name();
        let keys = self.passwords.keys_of(of_key.as_ref().unwrap_or(&contents));
        let keys = keys.map_err(|cause| invalid(key_name, cause))?;
        let entry = KeyEntry::find(&contents.certificates, &keys, now()).map_err(|cause| match cause {
            KeyError::Mismatch => invalid(key_name, format!("{cause} in {}", store.name().display())),
            KeyError::Missing | KeyError::Unsupported(_) => invalid(key_name, cause),
        })?;
        tls::check_dates(store.name(), entry).map(Some)
    }

    fn open_certificates(&self, store: &Store, purpose: Purpose) -> Result<Contents, TlsError> {
        let contents = self.open(store, purpose)?;
        if contents.certificates.is_empty() {
            return Err(invalid(store.name(), "no PEM certificate in it, nor one in JKS or PKCS #12"));
        }
        Ok(contents)
    }

    fn open(&self, store: &Store, purpose: Purpose) -> Result<Contents, TlsError> {
        let contents = match store {
            Store::File(path) => self.passwords.parse(&tls::read(path)?, purpose),
            Store::Pem { text, .. } => Contents::parse(text.expose().as_bytes()),
        };
        contents.map_err(|cause| invalid(store.name(), cause))
    }
}

impl Store {
    /// For messages.
    pub fn name(&self) -> &Path {
        match self {
            Store::File(path) => path,
            Store::Pem { name, .. } => Path::new(name),
        }
    }
}

impl Passwords {
    /// The number of certificates and keys in a file's contents. The fuzzer enters here.
    ///
    /// # Errors
    /// The contents are malformed, or a password does not match.
    pub fn count_entries(&self, bytes: &[u8], purpose: Purpose) -> Result<usize, String> {
        let contents = self.parse(bytes, purpose)?;
        Ok(contents.certificates.len() + self.keys_of(&contents)?.len())
    }

    fn parse(&self, bytes: &[u8], purpose: Purpose) -> Result<Contents, String> {
        let (password, setting) = match purpose {
            Purpose::Trust => (&self.trust_store, "ssl.truststore.password"),
            Purpose::Identity => (&self.key_store, "ssl.keystore.password"),
        };
        let password = password.as_ref().map(Secret::expose);
        let entries = match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => jks::parse(bytes, password),
            // A long SEQUENCE, which no UTF-8 text starts with.
            [0x30, 0x80..=0x84, ..] => match Certificate::parse(bytes.to_vec().into()) {
                Some(_) => Ok(Entries { trusted: vec![bytes.to_vec()], ..Entries::default() }),
                None => pkcs12::parse(bytes, password),
            },
            _ => return Contents::parse(bytes),
        };
        let entries = entries.map_err(|error| error.explain(setting))?;
        let issuers = entries.issuers.into_iter().filter(|_| purpose == Purpose::Identity);
        let certificates: Option<Vec<Certificate>> =
            entries.trusted.into_iter().chain(issuers).map(|der| Certificate::parse(der.into())).collect();
        Ok(Contents {
            certificates: certificates.ok_or("a certificate in it is malformed; remove it with `keytool -delete`")?,
            keys: entries.keys.into_iter().map(|der| PrivateKeyDer::Pkcs8(der.into())).collect(),
            encrypted_keys: entries.encrypted_keys,
        })
    }

    /// A key that does not open is an error only if there is no other.
    fn keys_of(&self, contents: &Contents) -> Result<Vec<PrivateKeyDer<'static>>, String> {
        let mut keys: Vec<_> = contents.keys.iter().map(PrivateKeyDer::clone_key).collect();
        let mut failure = None;
        for encrypted in &contents.encrypted_keys {
            // Without a password nothing is derived, so the text of a request cannot keep a broker busy.
            let password = self.key.as_ref().or(self.key_store.as_ref()).ok_or(StoreError::Password);
            match password.and_then(|password| encryption::decrypt_key(encrypted, password.expose())) {
                Ok(der) => keys.push(PrivateKeyDer::Pkcs8(der.into())),
                Err(error) => failure = Some(error),
            }
        }
        match failure {
            Some(error) if keys.is_empty() => {
                Err(format!("the key is encrypted: {}", error.explain("ssl.key.password")))
            }
            _ => Ok(keys),
        }
    }
}

impl StoreError {
    fn explain(&self, password_setting: &str) -> String {
        match self {
            StoreError::Password => format!("{self}; check the property {password_setting}"),
            StoreError::Malformed | StoreError::Unsupported(_) => self.to_string(),
        }
    }
}

fn encode(certificates: &[Certificate]) -> String {
    certificates.iter().map(|one| pem::encode("CERTIFICATE", &one.der)).collect()
}
