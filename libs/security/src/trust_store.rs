//! Verifies a peer's certificate against a trust store. webpki validates the path.
//!
//! A certificate that is no CA vouches only for itself. webpki lets every anchor issue, so only CAs become anchors.
//!
//! Java also accepts a peer's own certificate if it is of version 1, is marked `CA:TRUE` or has critical policies. webpki
//! refuses those, so it gets a copy in the form that it accepts, and the issuer's signature is checked against the original bytes.

use std::sync::Arc;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, TrustAnchor, UnixTime,
};
use rustls::{CertificateError, DistinguishedName, Error, OtherError};
use webpki::{EndEntityCert, KeyUsage};

use crate::algorithms::{self, Algorithm, RsaSha1, supported};
use crate::chain::Certificate;
use crate::der::{self, CertificateParts};
use crate::distinguished_name;
use crate::tls::TlsError;

#[derive(Debug)]
pub(crate) struct TrustStore {
    trusted: Vec<Certificate>,
    /// Invariant: those of `trusted` that may issue.
    anchors: Vec<TrustAnchor<'static>>,
    /// Of all in `trusted`. A client chooses its certificate by them.
    pub subjects: Vec<DistinguishedName>,
    pub rules: Rules,
}

/// Which forms of a peer's certificate are accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rules {
    /// Only what webpki accepts.
    Node,
    /// As `Node`, but a certificate that is listed itself may have Java's forms.
    Web,
    Java,
    /// A server's certificate is not verified.
    Unchecked,
}

#[derive(Clone, Copy)]
pub(crate) enum Peer<'a> {
    Client,
    /// `host` is a name that the certificate matches only by Java's rules. The CAs' name constraints must permit it.
    Server {
        host: Option<&'a str>,
    },
}

/// A certificate as version 3, without unique ids, basic constraints and policies.
pub(crate) struct Normalized<'a> {
    pub der: CertificateDer<'static>,
    signed: Vec<u8>,
    original_signed: &'a [u8],
}

/// Verifies the original of a [`Normalized`] certificate in its place, and other certificates as they are.
struct OverOriginal<'a> {
    algorithm: Algorithm,
    leaf: &'a Normalized<'a>,
}

impl TrustStore {
    /// `None` if a certificate is malformed.
    pub(crate) fn new(certificates: &[Certificate], rules: Rules) -> Option<TrustStore> {
        Some(TrustStore::of_usable(certificates, rules)).filter(|store| store.trusted.len() == certificates.len())
    }

    /// Leaves out the malformed ones.
    pub(crate) fn of_usable(certificates: &[Certificate], rules: Rules) -> TrustStore {
        let mut store = TrustStore { trusted: Vec::new(), anchors: Vec::new(), subjects: Vec::new(), rules };
        for certificate in certificates {
            let Ok(anchor) = webpki::anchor_from_trusted_cert(&certificate.der) else { continue };
            store.trusted.push(certificate.clone());
            store.subjects.push(DistinguishedName::in_sequence(&anchor.subject));
            if certificate.may_issue() {
                store.anchors.push(anchor.to_owned());
            }
        }
        store
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.trusted.is_empty()
    }

    pub(crate) fn listed(&self, der: &[u8]) -> Option<&Certificate> {
        self.trusted.iter().find(|one| one.der.as_ref() == der)
    }

    pub(crate) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        peer: Peer<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = Certificate::parse(leaf.clone().into_owned());
        if let Some(error) = parsed.as_ref().and_then(unsupported_key) {
            return Err(error);
        }

        let is_java = self.rules == Rules::Java;
        let (usage, host, legacy) = match peer {
            Peer::Client => (KeyUsage::client_auth(), None, None),
            Peer::Server { host } => (KeyUsage::server_auth(), host, is_java.then_some(&RsaSha1 as Algorithm)),
        };
        let accepted = Vec::from_iter(supported().all.iter().copied().chain(legacy));
        let normalized = Normalized::for_host(leaf, host)?;
        let algorithms =
            Vec::from_iter(accepted.iter().map(|&algorithm| OverOriginal { algorithm, leaf: &normalized }));
        let algorithms = Vec::from_iter(algorithms.iter().map(|one| one as &dyn SignatureVerificationAlgorithm));

        // A listed certificate needs no issuer. webpki checks the dates and the usage before it looks for one.
        let is_listed = self.listed(leaf).is_some();
        let (anchors, rest) = if is_listed { (&[][..], &[][..]) } else { (self.anchors.as_slice(), rest) };
        // webpki reads no key usage of an intermediate.
        let intermediates = Certificate::parse_all(rest).into_iter().filter(Certificate::may_be_intermediate);
        let intermediates = Vec::from_iter(intermediates.map(|one| one.der));
        let is_lenient = is_java || (is_listed && self.rules == Rules::Web);
        let outcome = EndEntityCert::try_from(if is_lenient { &normalized.der } else { leaf }).and_then(|entity| {
            entity.verify_for_usage(&algorithms, anchors, &intermediates, now, usage, None, None).map(drop)
        });

        let cause = match outcome {
            Ok(()) => return Ok(()),
            Err(webpki::Error::UnknownIssuer) if is_listed => return Ok(()),
            Err(webpki::Error::UnknownIssuer) => {
                let cause = parsed.and_then(|leaf| self.false_issuer(&leaf, rest));
                return Err(cause.unwrap_or(CertificateError::UnknownIssuer.into()));
            }
            // Listing the certificate is the remedy, as for any other self-signed one.
            Err(webpki::Error::CaUsedAsEndEntity)
                if self.rules == Rules::Web && parsed.as_ref().is_some_and(Certificate::is_root) =>
            {
                CertificateError::UnknownIssuer
            }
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
        Err(parsed.and_then(|leaf| self.unsupported_in_chain(&leaf, rest, &accepted)).unwrap_or(cause.into()))
    }

    /// Names the first issuer in the peer's chain that is no CA.
    fn false_issuer(&self, leaf: &Certificate, rest: &[CertificateDer<'_>]) -> Option<Error> {
        let pool = [Certificate::parse_all(rest), self.trusted.clone()].concat();
        let is_ca = |one: &Certificate| {
            if one.is_root() || self.listed(&one.der).is_some() { one.may_issue() } else { one.may_be_intermediate() }
        };
        let issuer = leaf.chain(&pool, crate::subject::now()).into_iter().skip(1).find(|one| !is_ca(one))?;
        let name = logged_subject(&issuer);
        // It begins as a `CertificateError` does, which could show a cause only as debug output.
        let cause = format!("invalid peer certificate: the issuer {name} is not a CA: it lacks CA:TRUE or keyCertSign");
        // A self-signed certificate only has the same name as the other one.
        (!leaf.is_root()).then(|| Error::Other(OtherError(Arc::new(TlsError(cause)))))
    }

    /// Names the first algorithm in the peer's chain that cannot be verified.
    fn unsupported_in_chain(
        &self,
        leaf: &Certificate,
        rest: &[CertificateDer<'_>],
        accepted: &[Algorithm],
    ) -> Option<Error> {
        let pool = [Certificate::parse_all(rest), self.trusted.clone()].concat();
        leaf.chain(&pool, crate::subject::now()).iter().find_map(|one| {
            let is_verified = !self.trusted.iter().any(|trusted| trusted.has_same_holder(one));
            let signature = algorithms::unsupported_signature(one, accepted).filter(|_| is_verified);
            unsupported_key(one).or_else(|| Some(unsupported(one, &format!("the signature algorithm {}", signature?))))
        })
    }
}

impl<'a> Normalized<'a> {
    pub(crate) fn of(certificate: &'a [u8]) -> Result<Normalized<'a>, CertificateError> {
        Normalized::for_host(certificate, None)
    }

    /// `host` replaces the alternative names.
    fn for_host(certificate: &'a [u8], host: Option<&str>) -> Result<Normalized<'a>, CertificateError> {
        let parts = CertificateParts::of(certificate);
        parts.and_then(|parts| Normalized::from_parts(parts, host)).ok_or(CertificateError::BadEncoding)
    }

    fn from_parts(parts: CertificateParts<'a>, host: Option<&str>) -> Option<Normalized<'a>> {
        let (mut remaining, mut kept) = (parts.extensions, Vec::new());
        while !remaining.is_empty() {
            let extension = der::take_tagged(&mut remaining, der::SEQUENCE)?;
            let id = der::take_tagged(&mut { extension }, der::OBJECT_IDENTIFIER)?;
            if id != BASIC_CONSTRAINTS && id != CERTIFICATE_POLICIES && (id != ALTERNATIVE_NAMES || host.is_none()) {
                kept.extend(der::encode(der::SEQUENCE, &[extension])?);
            }
        }
        if let Some(host) = host {
            let id = der::encode(der::OBJECT_IDENTIFIER, &[ALTERNATIVE_NAMES])?;
            let names = der::encode(der::SEQUENCE, &[&der::encode(DNS_NAME, &[host.as_bytes()])?])?;
            kept.extend(der::encode(der::SEQUENCE, &[&id, &der::encode(der::OCTET_STRING, &[&names])?])?);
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
    let subject = logged_subject(certificate);
    let cause = format!("the certificate \"{subject}\" uses {what}, which is not supported; see docs/reference/tls.md");
    Error::Other(OtherError(Arc::new(TlsError(cause))))
}

fn logged_subject(certificate: &Certificate) -> String {
    distinguished_name::subject(&certificate.der).unwrap_or_default().chars().take(LOGGED_CHARS_MAX).collect()
}

const VERSION_3: &[u8] = &[der::VERSION, 3, der::INTEGER, 1, 2];
const DNS_NAME: u8 = 0x82;
/// 2.5.29.17, .19 and .32.
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const CERTIFICATE_POLICIES: &[u8] = &[0x55, 0x1d, 32];
const LOGGED_CHARS_MAX: usize = 256;
