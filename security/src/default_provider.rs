//! The cryptography of libraries that build their own TLS settings, as the bucket's client does.
//!
//! They take no verifier, and make an issuer of every certificate in the system's store. They do use the process's default
//! provider, so that one refuses a signature on a certificate if the signer is no CA.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};
use x509_parser::prelude::{FromDer, TbsCertificate};

use crate::algorithms::Algorithm;
use crate::chain::{Certificate, may_sign_certificates};
use crate::der::CertificateParts;

#[derive(Debug)]
struct OnlyByCa(Algorithm);

/// Must precede the process's first use of TLS.
pub fn install() {
    let mut provider = crate::tls::ring_provider();
    // This list verifies certificates. The handshake's own signature goes through `mapping`.
    let all = &mut provider.signature_verification_algorithms.all;
    let guarded = Vec::from_iter(all.iter().copied().map(OnlyByCa)).leak();
    *all = Vec::from_iter(guarded.iter().map(|one| one as Algorithm)).leak();
    let _ = provider.install_default();
}

/// Must be called whenever a library reads the system's store. `extra_pem` is what it trusts besides.
pub fn read_trusted(extra_pem: &str) {
    let mut listed = rustls_native_certs::load_native_certs().certs;
    listed.extend(CertificateDer::pem_slice_iter(extra_pem.as_bytes()).flatten());
    let (cas, others): (Vec<_>, Vec<_>) =
        listed.into_iter().partition(|der| Certificate::parse(der.clone()).is_some_and(|one| one.may_issue()));
    let ca_keys = Vec::from_iter(cas.iter().filter_map(key_info));

    let mut restricted = RESTRICTED.lock().unwrap_or_else(PoisonError::into_inner);
    restricted.extend(others.iter().filter_map(|der| Some((der.to_vec(), key_info(der)?))));
    restricted.retain(|_, key| !ca_keys.contains(key));
}

/// The contents of SubjectPublicKeyInfo, which end with the key.
fn key_info(der: &CertificateDer<'_>) -> Option<Vec<u8>> {
    Some(webpki::anchor_from_trusted_cert(der).ok()?.subject_public_key_info.to_vec())
}

impl SignatureVerificationAlgorithm for OnlyByCa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        // webpki reads no key usage of an intermediate.
        let is_false_ca = TbsCertificate::from_der(message)
            .is_ok_and(|(_, signed)| signed.is_ca() && !may_sign_certificates(&signed));
        if is_false_ca || !may_vouch(key, message) {
            return Err(InvalidSignature);
        }
        self.0.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

fn may_vouch(key: &[u8], signed: &[u8]) -> bool {
    let restricted = RESTRICTED.lock().unwrap_or_else(PoisonError::into_inner);
    let mut own = restricted.iter().filter(|(_, info)| info.ends_with(key)).peekable();
    own.peek().is_none() || own.any(|(der, _)| CertificateParts::of(der).is_some_and(|parts| parts.signed == signed))
}

/// The trusted certificates that are no CA, each with its [`key_info`]. One that left the store stays here, because an
/// earlier client still trusts it.
static RESTRICTED: Mutex<BTreeMap<Vec<u8>, Vec<u8>>> = Mutex::new(BTreeMap::new());
