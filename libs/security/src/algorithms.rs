//! The signatures that are verified: ring's, and ECDSA with SHA-512 or on P-521, which ring lacks. Also names all others.

use std::sync::LazyLock;

use p521::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest::{self, SHA256, SHA384, SHA512};
use ring::signature::{RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey};
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};
use x509_parser::der_parser::Oid;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::public_key::PublicKey;

use crate::chain::Certificate;
use crate::der::{CertificateParts, SEQUENCE, take_tagged};

pub(crate) type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// Not among the [`supported`]. It is accepted only in the chain of a server, from a CA that the user named.
#[derive(Debug)]
pub(crate) struct RsaSha1;

#[derive(Debug)]
struct Ecdsa {
    curve: Curve,
    signature_id: AlgorithmIdentifier,
    digest: &'static digest::Algorithm,
    scheme: SignatureScheme,
}

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

impl Curve {
    fn verify(&self, key: &[u8], digest: &digest::Digest, signature: &[u8]) -> Result<(), InvalidSignature> {
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    key.verify_prehash(digest.as_ref(), &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let outcome = match self {
            Curve::P256 => verify!(p256),
            Curve::P384 => verify!(p384),
            Curve::P521 => verify!(p521),
        };
        outcome.map_err(|_| InvalidSignature)
    }
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        self.curve.verify(key, &digest::digest(self.digest, message), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.curve {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature_id
    }
}

impl SignatureVerificationAlgorithm for RsaSha1 {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, key);
        key.verify(message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::RSA_ENCRYPTION
    }

    /// 1.2.840.113549.1.1.5, with NULL parameters.
    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        AlgorithmIdentifier::from_slice(b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05\x05\x00")
    }
}

pub(crate) fn supported() -> WebPkiSupportedAlgorithms {
    // rustls wants static lists, so they are leaked once.
    static SUPPORTED: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
        let ring = crate::tls::ring_provider().signature_verification_algorithms;
        let added = |scheme| ADDED.iter().filter(move |one| one.scheme == scheme).map(|one| one as Algorithm);
        // Last, so that a TLS 1.2 peer prefers the schemes that ring verifies.
        let schemes = ring.mapping.iter().copied().chain([(SignatureScheme::ECDSA_NISTP521_SHA512, &[][..])]);
        let mapping =
            schemes.map(|(scheme, own)| (scheme, &*Vec::from_iter(own.iter().copied().chain(added(scheme))).leak()));
        let all = ring.all.iter().copied().chain(ADDED.iter().map(|one| one as Algorithm));
        WebPkiSupportedAlgorithms { all: Vec::from_iter(all).leak(), mapping: Vec::from_iter(mapping).leak() }
    });
    *SUPPORTED
}

/// The uncompressed public point of a P-256 or P-384 key. `algorithm` is the contents of its identifier.
pub(crate) fn public_point(algorithm: &[u8], secret: &[u8]) -> Option<Vec<u8>> {
    macro_rules! point {
        ($curve:ident) => {
            $curve::ecdsa::SigningKey::from_slice(secret).ok()?.verifying_key().to_sec1_point(false).as_bytes().to_vec()
        };
    }
    if algorithm == alg_id::ECDSA_P256.as_ref() {
        Some(point!(p256))
    } else if algorithm == alg_id::ECDSA_P384.as_ref() {
        Some(point!(p384))
    } else {
        None
    }
}

/// Only for a root's signature on itself.
pub(crate) fn is_ecdsa_sha1(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let digest = digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, message);
    [Curve::P256, Curve::P384, Curve::P521].iter().any(|curve| curve.verify(key, &digest, signature).is_ok())
}

/// The name of the algorithm that signed `certificate`, if it cannot be verified.
pub(crate) fn unsupported_signature(certificate: &Certificate, accepted: &[Algorithm]) -> Option<String> {
    let id = CertificateParts::of(&certificate.der)?.signature_algorithm;
    if accepted.iter().any(|algorithm| algorithm.signature_alg_id().as_ref() == id) {
        return None;
    }
    let (_, parsed) = x509_parser::parse_x509_certificate(&certificate.der).ok()?;
    Some(oid_name(&parsed.signature_algorithm.algorithm))
}

/// The name of the certificate's kind of key, if its signatures cannot be verified.
pub(crate) fn unsupported_key(certificate: &Certificate) -> Option<String> {
    let id = take_tagged(&mut take_tagged(&mut certificate.public_key.as_slice(), SEQUENCE)?, SEQUENCE)?;
    let is_supported = supported().all.iter().any(|algorithm| algorithm.public_key_alg_id().as_ref() == id)
        && rsa_bits(certificate).is_none_or(|bits| (2_048..=8_192).contains(&bits));
    (!is_supported).then(|| key_name(certificate))
}

/// Such as `RSA of 1024 bits`, `secp521r1` or `ed448`.
pub(crate) fn key_name(certificate: &Certificate) -> String {
    if let Some(bits) = rsa_bits(certificate) {
        return format!("RSA of {bits} bits");
    }
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(&certificate.der) else { return String::new() };
    let id = &parsed.public_key().algorithm;
    let curve = id.parameters.clone().and_then(|parameters| parameters.oid().ok());
    oid_name(curve.as_ref().unwrap_or(&id.algorithm))
}

fn rsa_bits(certificate: &Certificate) -> Option<usize> {
    let (_, parsed) = x509_parser::parse_x509_certificate(&certificate.der).ok()?;
    let PublicKey::RSA(key) = parsed.public_key().parsed().ok()? else { return None };
    Some(8 * key.modulus.iter().skip_while(|byte| **byte == 0).count())
}

fn oid_name(oid: &Oid<'_>) -> String {
    let dotted = oid.to_id_string();
    let unregistered = UNREGISTERED_NAMES.iter().find(|(known, _)| *known == dotted).map(|(_, name)| *name);
    match unregistered.or(oid2sn(oid, oid_registry()).ok()) {
        Some(name) => name.to_owned(),
        None => format!("OID {dotted:.64}"),
    }
}

/// In TLS 1.3 a scheme stands for its first algorithm alone. In TLS 1.2 it fixes only the digest.
static ADDED: [Ecdsa; 5] = {
    use SignatureScheme::{ECDSA_NISTP256_SHA256, ECDSA_NISTP384_SHA384, ECDSA_NISTP521_SHA512};
    use alg_id::{ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512};
    [
        Ecdsa { curve: Curve::P521, signature_id: ECDSA_SHA512, digest: &SHA512, scheme: ECDSA_NISTP521_SHA512 },
        Ecdsa { curve: Curve::P384, signature_id: ECDSA_SHA512, digest: &SHA512, scheme: ECDSA_NISTP521_SHA512 },
        Ecdsa { curve: Curve::P256, signature_id: ECDSA_SHA512, digest: &SHA512, scheme: ECDSA_NISTP521_SHA512 },
        Ecdsa { curve: Curve::P521, signature_id: ECDSA_SHA384, digest: &SHA384, scheme: ECDSA_NISTP384_SHA384 },
        Ecdsa { curve: Curve::P521, signature_id: ECDSA_SHA256, digest: &SHA256, scheme: ECDSA_NISTP256_SHA256 },
    ]
};

/// x509-parser has no names for these.
const UNREGISTERED_NAMES: [(&str, &str); 5] = [
    ("1.2.840.10045.4.1", "ecdsa-with-SHA1"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.36.3.3.2.8.1.1.7", "brainpoolP256r1"),
    ("1.3.36.3.3.2.8.1.1.11", "brainpoolP384r1"),
    ("1.3.36.3.3.2.8.1.1.13", "brainpoolP512r1"),
];
