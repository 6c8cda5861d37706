//! The cluster's certificate authority.

use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SanType, SubjectPublicKeyInfo,
};
use rustls::pki_types::ServerName;
use thalweg_world::whole_file::{self, Access};

use crate::Secret;
use crate::certified::{Certified, Trust, chain_pem};
use crate::chain;
use crate::key_store::{KeyEntry, KeyError};
use crate::pem::Contents;
use crate::subject::{ADMIN_NAME_RULE, Claims, Role, Subject, is_admin_name, now};
use crate::tls::{TlsError, certificates, invalid, read};

/// The trusted CAs and the private key of the first one.
pub struct Authority {
    trust: Trust,
    issuer: Issuer<'static, KeyPair>,
    /// The chain of the first CA, without the root.
    intermediates_pem: String,
}

/// A new certificate and its private key.
#[derive(Debug)]
pub struct Issued {
    pub certificate_pem: String,
    pub key_pem: Secret,
}

/// A P-256 key that has no certificate yet.
pub struct NewKey {
    /// SubjectPublicKeyInfo, DER.
    pub public_key: Vec<u8>,
    key_pem: Secret,
}

impl Authority {
    /// A P-256 root that is valid for 20 years.
    ///
    /// # Errors
    /// The system has no randomness.
    pub fn generate(common_name: &str) -> Result<Authority, TlsError> {
        let key = KeyPair::generate().map_err(failed)?;
        let mut params = params(common_name, &[], LIFETIME_MAX)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(failed)?;
        let trust = Trust::of(vec![certificate.der().clone()]).expect("rcgen writes well-formed certificates");
        Ok(Authority { trust, issuer: Issuer::new(params, key), intermediates_pem: String::new() })
    }

    /// Reads `ca.pem` and `ca.key`.
    ///
    /// # Errors
    /// As [`Authority::new`], or a file is unreadable.
    pub fn load(dir: &Path) -> Result<Authority, TlsError> {
        Authority::with_key_file(Trust::load(&dir.join(CA_CERTIFICATE))?, &dir.join(CA_KEY))
    }

    /// # Errors
    /// As [`Authority::load`].
    pub fn with_key_file(trust: Trust, path: &Path) -> Result<Authority, TlsError> {
        Authority::new(trust, &read(path)?).map_err(|cause| invalid(path, cause))
    }

    /// If the key is that of a CA below the first one, that CA becomes the first.
    ///
    /// # Errors
    /// The key is unsupported or of another CA, or its CA cannot issue node certificates.
    pub fn new(trust: Trust, key_pem: &[u8]) -> Result<Authority, TlsError> {
        let error = |cause: &str| TlsError(cause.to_owned());
        let keys = Contents::parse(key_pem).map_err(TlsError)?.keys;
        let entry = KeyEntry::find(&trust.possible_issuers(), &keys, now()).map_err(|cause| match cause {
            KeyError::Mismatch => error("the key does not match the first certificate in ca.pem, or one below it"),
            KeyError::Missing | KeyError::Unsupported(_) => error(&cause.to_string()),
        })?;
        let key = entry.pkcs8().and_then(|key| KeyPair::try_from(&key).ok());
        let key = key.ok_or_else(|| error("the key's format is not supported; convert it with openssl pkey"))?;
        let ca = &entry.chain[0];
        let trust = trust.with_issuer(ca);
        if !ca.is_ca {
            return Err(error("the first certificate in ca.pem is not marked CA:TRUE"));
        }
        let intermediates = Vec::from_iter(trust.issuer_chain().into_iter().filter(|ca| !ca.is_root()));
        let intermediates_pem = chain_pem(&chain::ders(&intermediates));
        let issuer = Issuer::from_ca_cert_der(trust.issuer(), key).map_err(failed)?;
        let authority = Authority { trust, issuer, intermediates_pem };
        let sample = authority.issue(&Subject::node(Some(0), None), &[], CLOCK_SKEW)?.certified()?;
        authority.trust.verify(&sample).map_err(|_| {
            error("this CA cannot issue node certificates; use one without name constraints or repeated subject fields")
        })?;
        Ok(authority)
    }

    /// Whether the CA has a key usage without `keyCertSign`. Nodes accept such a CA, but Java and OpenSSL do not.
    pub fn lacks_key_cert_sign(&self) -> bool {
        !self.trust.issuer_chain()[0].may_sign_certificates
    }

    pub fn trust(&self) -> &Trust {
        &self.trust
    }

    /// The contents of `ca.pem`.
    pub fn certificate_pem(&self) -> String {
        self.trust.to_pem()
    }

    pub fn key_pem(&self) -> Secret {
        Secret::new(self.issuer.key().serialize_pem())
    }

    /// Creates a key and its certificate.
    ///
    /// # Errors
    /// As [`Authority::sign`].
    pub fn issue(&self, subject: &Subject, hosts: &[String], lifetime: Duration) -> Result<Issued, TlsError> {
        let key = NewKey::generate()?;
        let certificate_pem = self.sign(&key.public_key, subject, hosts, lifetime)?;
        Ok(key.with_certificate(certificate_pem))
    }

    /// The PEM chain for a key that stays with its holder.
    ///
    /// # Errors
    /// The key, a name or the lifetime is not valid; the requester's fault.
    pub fn sign(
        &self,
        public_key: &[u8],
        subject: &Subject,
        hosts: &[String],
        lifetime: Duration,
    ) -> Result<String, TlsError> {
        if subject.roles.iter().any(|role| matches!(role, Role::Admin(name) if !is_admin_name(name))) {
            return Err(TlsError(ADMIN_NAME_RULE.to_owned()));
        }
        let public_key = SubjectPublicKeyInfo::from_der(public_key).map_err(failed)?;
        let mut params = params(&subject.name, hosts, lifetime)?;
        for uri in subject.uris() {
            params.subject_alt_names.push(SanType::URI(uri.try_into().map_err(failed)?));
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !hosts.is_empty() || subject.broker().is_some() || subject.coordinator().is_some() {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let leaf = params.signed_by(&public_key, &self.issuer).map_err(failed)?.pem();
        Ok(leaf + &self.intermediates_pem)
    }
}

impl Issued {
    /// # Errors
    /// As [`Certified::from_pem`].
    pub fn certified(&self) -> Result<Certified, TlsError> {
        Certified::from_pem(self.certificate_pem.as_bytes(), self.key_pem.expose().as_bytes())
    }
}

impl NewKey {
    /// # Errors
    /// The system has no randomness.
    pub fn generate() -> Result<NewKey, TlsError> {
        let key = KeyPair::generate().map_err(failed)?;
        Ok(NewKey { public_key: key.subject_public_key_info(), key_pem: Secret::new(key.serialize_pem()) })
    }

    pub fn with_certificate(self, certificate_pem: String) -> Issued {
        Issued { certificate_pem, key_pem: self.key_pem }
    }
}

/// Whether a certificate can list `host`: an IP address, or a DNS name that may start with `*.`.
pub fn is_host(host: &str) -> bool {
    ServerName::try_from(host.strip_prefix("*.").unwrap_or(host)).is_ok()
}

/// Whether a trust store that lists this certificate also accepts those that it signs.
pub fn may_issue(der: &[u8]) -> bool {
    chain::Certificate::parse(der.to_vec().into()).is_some_and(|certificate| certificate.may_issue())
}

/// The expiry of the first certificate in a PEM file.
///
/// # Errors
/// The file is unreadable or malformed.
pub fn expires_at(path: &Path) -> Result<SystemTime, TlsError> {
    let claims = Claims::parse(&certificates(path)?[0]);
    claims.map(|claims| claims.not_after).ok_or_else(|| invalid(path, "the certificate is malformed"))
}

/// Replaces a file atomically and durably, with mode 0600.
///
/// # Errors
/// The disk's.
pub fn write_private(path: &Path, text: &str) -> io::Result<()> {
    whole_file::replace(path, text.as_bytes(), Access::Owner)
}

fn params(common_name: &str, hosts: &[String], lifetime: Duration) -> Result<CertificateParams, TlsError> {
    if lifetime > LIFETIME_MAX || hosts.len() > HOSTS_MAX {
        return Err(TlsError(format!("a certificate lasts at most 20 years and lists at most {HOSTS_MAX} hosts")));
    }
    if let Some(host) = hosts.iter().find(|host| !is_host(host)) {
        return Err(TlsError(format!("'{}' is not a DNS name or an IP address", host.escape_debug())));
    }
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    let now = time::OffsetDateTime::now_utc();
    (params.not_before, params.not_after) = (now - CLOCK_SKEW.min(lifetime / 10), now + lifetime);
    Ok(params)
}

fn failed(cause: impl std::fmt::Display) -> TlsError {
    TlsError(format!("cannot issue a certificate: {cause}"))
}

pub const CA_CERTIFICATE: &str = "ca.pem";
pub const CA_KEY: &str = "ca.key";
pub const HOSTS_MAX: usize = 100;
pub const LIFETIME_MAX: Duration = Duration::from_secs(20 * 366 * 24 * 3_600);
/// Certificates are backdated, so that a peer with a slow clock accepts a new one.
const CLOCK_SKEW: Duration = Duration::from_secs(3_600);
