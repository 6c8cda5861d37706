//! Finds the chain of a certificate among others, in any order. A chain is not verified and grants no trust.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::TbsCertificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::time::ASN1Time;
use x509_parser::x509::{X509Name, X509Version};

use crate::der::{self, CertificateParts};
use crate::distinguished_name;
use crate::self_signature::is_self_signed;

/// An X.509 certificate of any version.
#[derive(Clone, Debug)]
pub(crate) struct Certificate {
    pub der: CertificateDer<'static>,
    /// SubjectPublicKeyInfo, DER.
    pub public_key: Vec<u8>,
    pub not_before: SystemTime,
    pub not_after: SystemTime,
    /// It is marked `CA:TRUE`. Trust depends on [`Certificate::may_issue`].
    pub is_ca: bool,
    pub may_sign_certificates: bool,
    is_version_1: bool,
    /// Its extended key usage, if it has one, includes servers.
    pub may_serve: bool,
    /// In lower case and independent of the string type, as Java and OpenSSL compare names.
    subject: String,
    issuer: String,
    key_id: Option<Vec<u8>>,
    issuer_key_id: Option<Vec<u8>>,
}

impl Certificate {
    /// `None` if it is malformed.
    pub(crate) fn parse(der: CertificateDer<'static>) -> Option<Certificate> {
        CertificateParts::of(&der)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).ok()?;
        let time = |time: ASN1Time| UNIX_EPOCH + Duration::from_secs(time.timestamp().max(0).unsigned_abs());
        let name = |name: &X509Name<'_>| {
            let contents = der::take_tagged(&mut name.as_raw(), der::SEQUENCE);
            contents.and_then(distinguished_name::format).unwrap_or_default().to_lowercase()
        };
        let (mut key_id, mut issuer_key_id, mut may_serve) = (None, None, true);
        for extension in parsed.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => key_id = Some(id.0.to_vec()),
                ParsedExtension::AuthorityKeyIdentifier(issuer) => {
                    issuer_key_id = issuer.key_identifier.as_ref().map(|id| id.0.to_vec());
                }
                ParsedExtension::ExtendedKeyUsage(usage) => may_serve = usage.server_auth || usage.any,
                _ => {}
            }
        }
        Some(Certificate {
            der: der.clone(),
            public_key: parsed.public_key().raw.to_vec(),
            not_before: time(parsed.validity().not_before),
            not_after: time(parsed.validity().not_after),
            is_ca: parsed.is_ca(),
            may_sign_certificates: may_sign_certificates(&parsed),
            is_version_1: parsed.version() == X509Version::V1,
            may_serve,
            subject: name(parsed.subject()),
            issuer: name(parsed.issuer()),
            key_id,
            issuer_key_id,
        })
    }

    /// Leaves out the malformed ones.
    pub(crate) fn parse_all(ders: &[CertificateDer<'_>]) -> Vec<Certificate> {
        ders.iter().filter_map(|der| Certificate::parse(der.clone().into_owned())).collect()
    }

    /// Those that the system trusts. `SSL_CERT_FILE` and `SSL_CERT_DIR` replace them.
    pub(crate) fn of_system() -> Vec<Certificate> {
        Certificate::parse_all(&rustls_native_certs::load_native_certs().certs)
    }

    /// This certificate and all its issuers in `pool`, each after a certificate that it issued. Of a CA that was renewed with the
    /// same key, the chain has only the best certificate.
    pub(crate) fn chain(&self, pool: &[Certificate], now: SystemTime) -> Vec<Certificate> {
        let (mut chain, mut pending) = (Vec::<Certificate>::new(), vec![self]);
        while let Some(next) = pending.pop().filter(|_| chain.len() < CHAIN_LENGTH_MAX) {
            if chain.iter().any(|known| known.is_renewal_of(next)) {
                continue;
            }
            chain.push(next.clone());
            let mut issuers: Vec<&Certificate> =
                pool.iter().rev().filter(|ca| next.names_as_issuer(ca) && ca.public_key != next.public_key).collect();
            // Some clients reject a chain with an expired cross-certificate, although the root beside it is valid.
            let valid: Vec<&Certificate> = issuers.iter().copied().filter(|ca| ca.rank(now).0).collect();
            issuers.retain(|ca| ca.rank(now).0 || !valid.iter().any(|other| other.has_same_holder(ca)));
            // The last one is taken first.
            issuers.sort_by_key(|ca| ca.rank(now));
            pending.extend(issuers);
        }
        chain
    }

    /// The greater of two certificates for one key is the one to use.
    pub(crate) fn rank(&self, now: SystemTime) -> (bool, SystemTime) {
        ((self.not_before..=self.not_after).contains(&now), self.not_after)
    }

    pub(crate) fn names_as_issuer(&self, ca: &Certificate) -> bool {
        self.issuer == ca.subject && self.issuer_key_id.as_ref().zip(ca.key_id.as_ref()).is_none_or(|(a, b)| a == b)
    }

    /// Whether it vouches for other certificates when a trust store lists it.
    ///
    /// Source: RFC 5280 section 4.2.1.9, and OpenJDK's `PKIXValidator`. Java lets every trusted certificate of version 1 issue.
    /// Here only a root may, because `openssl x509 -req` gives ordinary clients that version. Java also wants `keyCertSign`,
    /// which the CA of a running cluster may lack.
    pub(crate) fn may_issue(&self) -> bool {
        if self.is_version_1 { self.is_root() && is_self_signed(&self.der) } else { self.is_ca }
    }

    /// Whether it vouches for other certificates when only the peer presents it (RFC 5280 section 6.1.4).
    pub(crate) fn may_be_intermediate(&self) -> bool {
        !self.is_version_1 && self.is_ca && self.may_sign_certificates
    }

    pub(crate) fn is_root(&self) -> bool {
        self.names_as_issuer(self)
    }

    pub(crate) fn has_same_holder(&self, other: &Certificate) -> bool {
        self.subject == other.subject && self.public_key == other.public_key
    }

    fn is_renewal_of(&self, other: &Certificate) -> bool {
        self.has_same_holder(other) && self.issuer == other.issuer && self.issuer_key_id == other.issuer_key_id
    }
}

/// Its key usage, if it has one, includes `keyCertSign`.
fn may_sign_certificates(certificate: &TbsCertificate<'_>) -> bool {
    certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

/// One expiry for each holder, in ascending order. A CA with several certificates lasts as long as its latest.
pub(crate) fn expiries(certificates: &[Certificate]) -> Vec<SystemTime> {
    let mut latest = std::collections::BTreeMap::new();
    for one in certificates {
        let known = latest.entry((&one.subject, &one.public_key)).or_insert(one.not_after);
        *known = one.not_after.max(*known);
    }
    let mut expiries: Vec<SystemTime> = latest.into_values().collect();
    expiries.sort();
    expiries
}

pub(crate) fn ders(certificates: &[Certificate]) -> Vec<CertificateDer<'static>> {
    certificates.iter().map(|certificate| certificate.der.clone()).collect()
}

/// Bounds the work for a file with thousands of certificates. Clients accept about ten.
const CHAIN_LENGTH_MAX: usize = 32;
