//! The CAs that nodes trust, and a certificate with its private key.

use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore};

use crate::Secret;
use crate::subject::Claims;
use crate::tls::{Identity, TlsError, certificates, invalid, provider, read};

/// At least one CA. The first one issues new certificates.
#[derive(Clone, Debug)]
pub struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
}

/// A certificate chain and the matching private key.
#[derive(Clone, Debug)]
pub struct Certified {
    pub claims: Claims,
    pub key: CertifiedKey,
    key_pem: Secret,
}

impl Trust {
    /// # Errors
    /// The file is unreadable or has no usable certificate.
    pub fn load(path: &Path) -> Result<Trust, TlsError> {
        Trust::of(certificates(path)?).ok_or_else(|| invalid(path, "a CA certificate in it is malformed"))
    }

    /// `None` if there is no certificate or one is malformed.
    pub fn of(certificates: Vec<CertificateDer<'static>>) -> Option<Trust> {
        let mut roots = RootCertStore::empty();
        let (added, malformed) = roots.add_parsable_certificates(certificates.iter().cloned());
        (added > 0 && malformed == 0).then(|| Trust { certificates, roots: Arc::new(roots) })
    }

    pub fn issuer(&self) -> &CertificateDer<'static> {
        &self.certificates[0]
    }

    /// Trusts only the first CA.
    #[must_use]
    pub fn issuer_only(&self) -> Trust {
        Trust::of(vec![self.issuer().clone()]).expect("it was parsed before")
    }

    /// Only the certificates, whatever else their file held.
    pub fn to_pem(&self) -> String {
        chain_pem(&self.certificates)
    }

    /// Also admits clients without a certificate.
    pub fn client_verifier(&self) -> Arc<dyn ClientCertVerifier> {
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.roots), provider());
        builder.allow_unauthenticated().build().expect("there is a root")
    }

    /// Checks the chain, the dates and the key usage, but no name.
    ///
    /// # Errors
    /// The certificate is not valid for a server.
    pub fn verify_server(&self, leaf: &CertificateDer<'_>, rest: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        let (leaf, algorithms) = (ParsedCertificate::try_from(leaf)?, provider().signature_verification_algorithms);
        verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, rest, UnixTime::now(), algorithms.all)
    }

    /// Checks our own certificate as a peer would.
    ///
    /// # Errors
    /// Says why peers would refuse it.
    pub fn verify(&self, certified: &Certified) -> Result<(), TlsError> {
        use CertificateError::{
            BadSignature, ExpiredContext, InvalidPurposeContext, NotValidYetContext, UnknownIssuer,
        };
        let (leaf, rest) = (&certified.key.cert[0], &certified.key.cert[1..]);
        let subject = &certified.claims.subject;
        let is_node = subject.broker().is_some() || subject.coordinator().is_some();
        let as_client = self.client_verifier().verify_client_cert(leaf, rest, UnixTime::now());
        let cause = match as_client.and_then(|_| if is_node { self.verify_server(leaf, rest) } else { Ok(()) }) {
            Ok(()) => return Ok(()),
            Err(rustls::Error::InvalidCertificate(cause)) => cause,
            Err(other) => return Err(TlsError(other.to_string())),
        };
        let cause = match cause {
            ExpiredContext { .. } => "has expired",
            NotValidYetContext { .. } => "is not valid yet; check this machine's clock",
            UnknownIssuer | BadSignature => "was not issued by a trusted CA",
            InvalidPurposeContext { .. } => "needs the extended key usage clientAuth, and a node's also serverAuth",
            other => &format!("is not valid ({other})"),
        };
        Err(TlsError(format!("the certificate {cause}")))
    }
}

impl Certified {
    /// # Errors
    /// As [`Certified::from_pem`], or a file is unreadable.
    pub fn load(files: &Identity) -> Result<Certified, TlsError> {
        Certified::from_pem(&read(&files.certificate)?, &read(&files.key)?)
            .map_err(|cause| invalid(&files.certificate, cause))
    }

    /// Checks neither the dates nor the issuer.
    ///
    /// # Errors
    /// Either is malformed, or they do not match.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Certified, TlsError> {
        let error = |cause: &str| TlsError(cause.to_owned());
        let chain: Vec<_> = CertificateDer::pem_slice_iter(chain).collect::<Result<_, _>>().unwrap_or_default();
        let claims = chain.first().and_then(|leaf| Claims::parse(leaf));
        let claims = claims.ok_or_else(|| error("no well-formed PEM certificate"))?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| error("no unencrypted PEM private key for it"))?;
        let label = match key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        let key_pem = Secret::new(pem(label, key.secret_der()));
        let key = CertifiedKey::from_der(chain, key, &provider()).map_err(|cause| match cause {
            rustls::Error::InconsistentKeys(_) => error("the key does not match the certificate"),
            _ => error("expected X.509 version 3 with RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519"),
        })?;
        Ok(Certified { claims, key, key_pem })
    }

    /// The chain and the key in one text.
    pub fn to_pem(&self) -> Secret {
        Secret::new(chain_pem(&self.key.cert) + self.key_pem.expose())
    }
}

/// SHA-256 of a certificate, which a join token pins.
pub fn fingerprint(certificate: &CertificateDer<'_>) -> [u8; 32] {
    ring::digest::digest(&ring::digest::SHA256, certificate).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

fn chain_pem(chain: &[CertificateDer<'_>]) -> String {
    chain.iter().map(|certificate| pem("CERTIFICATE", certificate)).collect()
}

fn pem(label: &str, der: &[u8]) -> String {
    let lines: Vec<String> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}
