//! Verifies a server's certificate and its host name.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_parser::extensions::GeneralName;

use crate::algorithms::supported;
use crate::trust_store::{Normalized, Peer, Rules, TrustStore};

#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub store: TrustStore,
    /// Applies only with [`Rules::Java`].
    pub accepts_any_name: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let is_java = match self.store.rules {
            Rules::Unchecked => return Ok(ServerCertVerified::assertion()),
            Rules::Java => true,
            Rules::Web if self.store.listed(leaf).is_some() => false,
            Rules::Web | Rules::Node => {
                self.store.verify(leaf, rest, Peer::Server { host: None }, now)?;
                verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
                return Ok(ServerCertVerified::assertion());
            }
        };

        let strict = verify_server_name(&ParsedCertificate::try_from(&Normalized::of(leaf)?.der)?, name);
        let mismatch = strict.err().filter(|_| !(is_java && self.accepts_any_name));
        let patterns = host_patterns(leaf).unwrap_or_default();
        let host = match name {
            ServerName::DnsName(host) if mismatch.is_some() => Some(host.as_ref().trim_end_matches('.')),
            _ => None,
        };
        let host = host.filter(|host| patterns.iter().any(|pattern| matches_host(pattern, host)));
        // Java takes a listed certificate for a trust anchor, and reads no dates of those.
        if !self.store.listed(leaf).is_some_and(|one| is_java && one.may_serve) {
            self.store.verify(leaf, rest, Peer::Server { host }, now)?;
        }
        match mismatch.filter(|_| host.is_none()) {
            None => Ok(ServerCertVerified::assertion()),
            Some(Error::InvalidCertificate(CertificateError::NotValidForNameContext { expected, presented }))
                if presented.is_empty() =>
            {
                let presented = patterns.iter().map(|name| format!("CN={}", name.escape_debug())).collect();
                Err(CertificateError::NotValidForNameContext { expected, presented }.into())
            }
            Some(error) => Err(error),
        }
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

/// The DNS names of a certificate, or without any its most specific CN (RFC 2818 section 3.1).
fn host_patterns(der: &[u8]) -> Option<Vec<String>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let mut patterns = Vec::new();
    for name in certificate.subject_alternative_name().ok()?.iter().flat_map(|names| &names.value.general_names) {
        match name {
            GeneralName::DNSName(name) => patterns.push((*name).to_owned()),
            GeneralName::Invalid(..) => return None,
            _ => {}
        }
    }
    if patterns.is_empty() {
        let name = certificate.subject().iter_common_name().last()?;
        patterns.push(str::from_utf8(name.as_slice()).ok()?.to_owned());
    }
    Some(patterns)
}

/// A `*` stands for a part of one label, but not of the last.
fn matches_host(pattern: &str, host: &str) -> bool {
    let (pattern, host) = (pattern.to_ascii_lowercase(), host.to_ascii_lowercase());
    let matches_label = |(pattern, label): (&str, &str)| match pattern.split_once('*') {
        Some((start, end)) => label.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == label,
    };
    pattern.split('.').count() == host.split('.').count()
        && pattern.rsplit('.').next() == host.rsplit('.').next()
        && pattern.split('.').zip(host.split('.')).all(matches_label)
}
