//! Pairs a private key with its certificate and that certificate's chain.

use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::{CertifiedKey, SigningKey};
use thiserror::Error;

use crate::algorithms;
use crate::chain::{self, Certificate};
use crate::der::{BIT_STRING, INTEGER, OCTET_STRING, SEQUENCE, encode, take_tagged};
use crate::tls::provider;

pub(crate) struct KeyEntry {
    /// Starts with the key's certificate.
    pub chain: Vec<Certificate>,
    pub key: PrivateKeyDer<'static>,
    signer: Arc<dyn SigningKey>,
}

#[derive(Debug, Error)]
pub(crate) enum KeyError {
    #[error("no unencrypted PEM private key in it; name the key file, or decrypt it with openssl pkey")]
    Missing,
    #[error("the key does not match the certificate")]
    Mismatch,
    #[error(
        "the key is damaged or unsupported, and the certificate is for {0}; use RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519"
    )]
    Unsupported(String),
}

impl KeyEntry {
    /// Takes the first key that has a valid certificate, and a CA's key only if there is no other.
    pub(crate) fn find(
        certificates: &[Certificate],
        keys: &[PrivateKeyDer<'static>],
        now: SystemTime,
    ) -> Result<KeyEntry, KeyError> {
        let loader = provider().key_provider;
        let load = |key: PrivateKeyDer<'static>| Some((loader.load_private_key(key.clone_key()).ok()?, key));
        let loaded: Vec<_> = keys
            .iter()
            .filter_map(|key| load(key.clone_key()).or_else(|| load(with_public_point(key.secret_der())?.into())))
            .collect();
        let pairs = loaded.iter().filter_map(|(signer, key)| {
            let public_key = signer.public_key()?;
            let matching = certificates.iter().rev().filter(|one| one.public_key == public_key.as_ref());
            // A key store may still hold the self-signed certificate that keytool made with the key.
            let leaf = matching.max_by_key(|one| (one.rank(now).0, !one.is_root(), one.not_after))?;
            Some((leaf, signer, key))
        });
        match pairs.min_by_key(|(leaf, ..)| (leaf.is_ca, !leaf.rank(now).0)) {
            Some((leaf, signer, key)) => {
                Ok(KeyEntry { chain: leaf.chain(certificates, now), key: key.clone_key(), signer: Arc::clone(signer) })
            }
            None if keys.is_empty() => Err(KeyError::Missing),
            None if loaded.is_empty() => {
                let leaf = certificates.iter().min_by_key(|one| one.is_ca);
                Err(KeyError::Unsupported(leaf.map(algorithms::key_name).unwrap_or_default()))
            }
            None => Err(KeyError::Mismatch),
        }
    }

    pub(crate) fn certified_key(&self) -> CertifiedKey {
        CertifiedKey::new(chain::ders(&self.chain), Arc::clone(&self.signer))
    }

    /// The key in the only format that rcgen reads.
    pub(crate) fn pkcs8(&self) -> Option<PrivatePkcs8KeyDer<'static>> {
        if let PrivateKeyDer::Pkcs8(key) = &self.key {
            return Some(key.clone_key());
        }
        let mut public_key = take_tagged(&mut self.chain[0].public_key.as_slice(), SEQUENCE)?;
        pkcs8(take_tagged(&mut public_key, SEQUENCE)?, self.key.secret_der())
    }
}

/// Java writes an EC key without its public part, which ring requires.
///
/// `None` unless `der` is a PKCS#8 key (RFC 5208) around an EC key (RFC 5915).
fn with_public_point(mut der: &[u8]) -> Option<PrivatePkcs8KeyDer<'static>> {
    let mut outer = take_tagged(&mut der, SEQUENCE)?;
    take_tagged(&mut outer, INTEGER)?;
    let algorithm = take_tagged(&mut outer, SEQUENCE)?;
    let mut inner = take_tagged(&mut take_tagged(&mut outer, OCTET_STRING)?, SEQUENCE)?;
    take_tagged(&mut inner, INTEGER)?;
    let secret = take_tagged(&mut inner, OCTET_STRING)?;
    let point = encode(BIT_STRING, &[&[0], &algorithms::public_point(algorithm, secret)?])?;
    let fields = [&[INTEGER, 1, 1][..], &encode(OCTET_STRING, &[secret])?, &encode(EC_PUBLIC_KEY, &[&point])?];
    pkcs8(algorithm, &encode(SEQUENCE, &fields)?)
}

fn pkcs8(algorithm: &[u8], key: &[u8]) -> Option<PrivatePkcs8KeyDer<'static>> {
    let fields = [&[INTEGER, 1, 0][..], &encode(SEQUENCE, &[algorithm])?, &encode(OCTET_STRING, &[key])?];
    Some(encode(SEQUENCE, &fields)?.into())
}

const EC_PUBLIC_KEY: u8 = 0xa1;
