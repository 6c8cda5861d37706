//! Verifies the certificates of Kafka and HTTP clients. webpki validates the path.
//!
//! Java also accepts a client's own certificate if it is of version 1, is marked `CA:TRUE`, has critical policies, or is itself in
//! the trust store. webpki refuses those, so it gets a copy in the form that it accepts, and the issuer's signature is checked
//! against the original bytes.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage};

use crate::algorithms::{self, supported};
use crate::chain::Certificate;
use crate::der::{self, CertificateParts};
use crate::distinguished_name;
use crate::tls::TlsError;

#[derive(Debug)]
pub(crate) struct ClientVerifier {
    trusted: Vec<Certificate>,
    roots: RootCertStore,
    hints: Vec<DistinguishedName>,
    is_mandatory: bool,
}

/// A certificate as version 3, without unique ids, basic constraints and policies.
struct Normalized<'a> {
    der: CertificateDer<'static>,
    signed: Vec<u8>,
    original_signed: &'a [u8],
}

/// Verifies the original of a [`Normalized`] certificate in its place, and other certificates as they are.
struct OverOriginal<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    leaf: &'a Normalized<'a>,
}

impl ClientVerifier {
    /// `roots` holds the certificates of `trusted`.
    pub fn new(trusted: Vec<Certificate>, roots: RootCertStore, is_mandatory: bool) -> ClientVerifier {
        ClientVerifier { trusted, hints: roots.subjects(), roots, is_mandatory }
    }

    /// Names the first algorithm in the client's chain that cannot be verified.
    fn unsupported_in_chain(&self, leaf: &Certificate, rest: &[CertificateDer<'_>]) -> Option<Error> {
        let pool = [Certificate::parse_all(rest), self.trusted.clone()].concat();
        leaf.chain(&pool, crate::subject::now()).iter().find_map(|one| {
            let is_verified = !self.trusted.iter().any(|trusted| trusted.has_same_holder(one));
            let signature = algorithms::unsupported_signature(one).filter(|_| is_verified);
            unsupported_key(one).or_else(|| Some(unsupported(one, &format!("the signature algorithm {}", signature?))))
        })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let parsed = Certificate::parse(leaf.clone().into_owned());
        if let Some(error) = parsed.as_ref().and_then(unsupported_key) {
            return Err(error);
        }
        let leaf = Normalized::of(leaf)?;
        let algorithms =
            Vec::from_iter(supported().all.iter().map(|&algorithm| OverOriginal { algorithm, leaf: &leaf }));
        let algorithms = Vec::from_iter(algorithms.iter().map(|one| one as &dyn SignatureVerificationAlgorithm));
        let outcome = EndEntityCert::try_from(&leaf.der).and_then(|entity| {
            entity
                .verify_for_usage(&algorithms, &self.roots.roots, rest, now, KeyUsage::client_auth(), None, None)
                .map(drop)
        });
        let is_listed = || parsed.as_ref().is_some_and(|leaf| self.trusted.iter().any(|one| one.der == leaf.der));
        let cause = match outcome {
            Ok(()) => return Ok(ClientCertVerified::assertion()),
            // webpki checks the dates and the usage before it looks for an issuer.
            Err(webpki::Error::UnknownIssuer | webpki::Error::UnsupportedSignatureAlgorithmContext(_))
                if is_listed() =>
            {
                return Ok(ClientCertVerified::assertion());
            }
            Err(webpki::Error::UnknownIssuer) => return Err(CertificateError::UnknownIssuer.into()),
            Err(webpki::Error::CertExpired { time, not_after }) => {
                return Err(CertificateError::ExpiredContext { time, not_after }.into());
            }
            Err(webpki::Error::CertNotValidYet { time, not_before }) => {
                return Err(CertificateError::NotValidYetContext { time, not_before }.into());
            }
            Err(webpki::Error::RequiredEkuNotFoundContext(_)) => return Err(CertificateError::InvalidPurpose.into()),
            Err(webpki::Error::InvalidSignatureForPublicKey) => CertificateError::BadSignature,
            Err(other) => CertificateError::Other(OtherError(Arc::new(other))),
        };
        Err(parsed.and_then(|leaf| self.unsupported_in_chain(&leaf, rest)).unwrap_or(cause.into()))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &Normalized::of(certificate)?.der, signature, &supported())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &Normalized::of(certificate)?.der, signature, &supported())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        supported().supported_schemes()
    }
}

impl<'a> Normalized<'a> {
    fn of(certificate: &'a [u8]) -> Result<Normalized<'a>, CertificateError> {
        CertificateParts::of(certificate).and_then(Normalized::from_parts).ok_or(CertificateError::BadEncoding)
    }

    fn from_parts(parts: CertificateParts<'a>) -> Option<Normalized<'a>> {
        let (mut remaining, mut kept) = (parts.extensions, Vec::new());
        while !remaining.is_empty() {
            let extension = der::take_tagged(&mut remaining, der::SEQUENCE)?;
            let id = der::take_tagged(&mut { extension }, der::OBJECT_IDENTIFIER)?;
            if id != BASIC_CONSTRAINTS && id != CERTIFICATE_POLICIES {
                kept.extend(der::encode(der::SEQUENCE, &[extension])?);
            }
        }
        let extensions = der::encode(der::EXTENSIONS, &[&der::encode(der::SEQUENCE, &[&kept])?])?;
        let signed = der::encode(der::SEQUENCE, &[VERSION_3, parts.fields, &extensions])?;
        let der = der::encode(der::SEQUENCE, &[&signed, parts.signature])?.into();
        Some(Normalized { der, signed, original_signed: parts.signed })
    }
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        // An intermediate cannot pass by having the same bytes: without basic constraints it is no CA.
        let message = if message == self.leaf.signed { self.leaf.original_signed } else { message };
        self.algorithm.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

impl std::fmt::Debug for OverOriginal<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.algorithm.fmt(f)
    }
}

fn unsupported_key(certificate: &Certificate) -> Option<Error> {
    Some(unsupported(certificate, &format!("the key type {}", algorithms::unsupported_key(certificate)?)))
}

fn unsupported(certificate: &Certificate, what: &str) -> Error {
    let subject = distinguished_name::subject(&certificate.der).unwrap_or_default();
    let subject: String = subject.chars().take(LOGGED_CHARS_MAX).collect();
    let cause = format!("the certificate \"{subject}\" uses {what}, which is not supported; see docs/SECURITY.md");
    Error::Other(OtherError(Arc::new(TlsError(cause))))
}

const VERSION_3: &[u8] = &[der::VERSION, 3, der::INTEGER, 1, 2];
/// 2.5.29.19 and 2.5.29.32.
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const CERTIFICATE_POLICIES: &[u8] = &[0x55, 0x1d, 32];
const LOGGED_CHARS_MAX: usize = 256;
