//! The CAs that nodes trust, and a certificate with its private key.

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;

use crate::Secret;
use crate::chain::{self, Certificate};
use crate::client_verifier::ClientVerifier;
use crate::key_store::KeyEntry;
use crate::pem::{self, Contents};
use crate::subject::{Claims, now};
use crate::tls::{Identity, TlsError, certificates, invalid};
use crate::trust_store::{Peer, Rules, TrustStore};

/// At least one certificate. The first one issues new certificates. One that is no CA vouches only for itself.
#[derive(Clone, Debug)]
pub struct Trust {
    certificates: Vec<Certificate>,
    store: Arc<TrustStore>,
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
        let certificates: Vec<_> = certificates.into_iter().map(Certificate::parse).collect::<Option<_>>()?;
        let store = TrustStore::new(&certificates, Rules::Node).filter(|store| !store.is_empty())?;
        Some(Trust { certificates, store: Arc::new(store) })
    }

    pub fn issuer(&self) -> &CertificateDer<'static> {
        &self.certificates[0].der
    }

    /// When the issuing CA expires, or before it a CA above it.
    pub fn expires_at(&self) -> SystemTime {
        chain::expiries(&self.issuer_chain())[0]
    }

    /// Until when other nodes accept `certified`. They ignore the dates of the CAs that they trust.
    pub fn accepts_until(&self, certified: &Certified) -> SystemTime {
        let mut chain = Certificate::parse_all(&certified.key.cert);
        let is_trusted = |one: &Certificate| self.certificates.iter().any(|ca| ca.has_same_holder(one));
        chain.truncate(chain.iter().position(is_trusted).unwrap_or(chain.len()));
        chain::expiries(&chain).first().copied().unwrap_or(certified.claims.not_after)
    }

    /// The issuing CA and the CAs above it.
    pub(crate) fn issuer_chain(&self) -> Vec<Certificate> {
        let (first, now) = (&self.certificates[0], now());
        let renewals = self.certificates.iter().rev().filter(|ca| ca.has_same_holder(first));
        renewals.max_by_key(|ca| ca.rank(now)).unwrap_or(first).chain(&self.certificates, now)
    }

    /// The CAs that may issue: the first one, and those below it, because a company's chain often starts with its root.
    pub(crate) fn possible_issuers(&self) -> Vec<Certificate> {
        let (first, now) = (&self.certificates[0], now());
        let is_below =
            |ca: &&Certificate| ca.chain(&self.certificates, now).iter().any(|one| one.has_same_holder(first));
        self.certificates.iter().filter(is_below).cloned().collect()
    }

    pub(crate) fn with_issuer(mut self, issuer: &Certificate) -> Trust {
        self.certificates.sort_by_key(|ca| ca.der != issuer.der);
        self
    }

    /// Trusts only the first CA.
    #[must_use]
    pub fn issuer_only(&self) -> Trust {
        Trust::of(vec![self.issuer().clone()]).expect("it was parsed before")
    }

    /// Only the certificates, whatever else their file held.
    pub fn to_pem(&self) -> String {
        chain_pem(&chain::ders(&self.certificates))
    }

    /// Also admits clients without a certificate.
    pub fn client_verifier(&self) -> Arc<dyn ClientCertVerifier> {
        Arc::new(ClientVerifier { store: Arc::clone(&self.store), is_mandatory: false })
    }

    /// Checks the chain, the dates and the key usage, but no name.
    ///
    /// # Errors
    /// The certificate is not valid for a server.
    pub fn verify_server(&self, leaf: &CertificateDer<'_>, rest: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        self.store.verify(leaf, rest, Peer::Server { host: None }, UnixTime::now())
    }

    /// Checks our own certificate as a peer would.
    ///
    /// # Errors
    /// Says why peers would refuse it.
    pub fn verify(&self, certified: &Certified) -> Result<(), TlsError> {
        use CertificateError::{
            BadSignature, ExpiredContext, InvalidPurpose, NotValidYetContext, Other, UnknownIssuer,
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
            InvalidPurpose => "needs the extended key usage clientAuth, and a node's also serverAuth",
            Other(cause) => &format!("is not valid ({cause})"),
            other => &format!("is not valid ({other})"),
        };
        Err(TlsError(format!("the certificate {cause}")))
    }
}

impl Certified {
    /// # Errors
    /// As [`Certified::from_pem`], or a file is unreadable.
    pub fn load(files: &Identity) -> Result<Certified, TlsError> {
        Certified::of(&files.entry()?).map_err(|cause| invalid(&files.certificate, cause))
    }

    /// Checks neither the dates nor the issuer.
    ///
    /// # Errors
    /// Either is malformed, or they do not match.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Certified, TlsError> {
        let certificates = Contents::parse(chain).map_err(TlsError)?.certificates;
        if certificates.is_empty() {
            return Err(TlsError("no well-formed PEM certificate".to_owned()));
        }
        let entry = KeyEntry::find(&certificates, &Contents::parse(key).map_err(TlsError)?.keys, now());
        Certified::of(&entry.map_err(|cause| TlsError(cause.to_string()))?)
    }

    fn of(entry: &KeyEntry) -> Result<Certified, TlsError> {
        let claims = Claims::parse(&entry.chain[0].der);
        let claims = claims.ok_or_else(|| TlsError("the certificate's alternative names are malformed".to_owned()))?;
        let label = match entry.key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        let key_pem = Secret::new(pem::encode(label, entry.key.secret_der()));
        Ok(Certified { claims, key: entry.certified_key(), key_pem })
    }

    /// With the intermediate CAs that `trust` has now, which may have been added or renewed since the certificate was issued.
    #[must_use]
    pub fn with_issuers(mut self, trust: &Trust) -> Certified {
        let own = Certificate::parse_all(&self.key.cert);
        if let Some(leaf) = own.first() {
            let intermediates = trust.certificates.iter().filter(|ca| !ca.is_root());
            let pool: Vec<Certificate> = intermediates.chain(&own[1..]).cloned().collect();
            self.key.cert = chain::ders(&leaf.chain(&pool, now()));
        }
        self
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

pub(crate) fn chain_pem(chain: &[CertificateDer<'_>]) -> String {
    chain.iter().map(|certificate| pem::encode("CERTIFICATE", certificate)).collect()
}
