//! The certificate that a Kafka or HTTP client logs in with.

use std::sync::Once;

use rustls::pki_types::CertificateDer;
use thalweg_security::{authority, distinguished_name};
use tracing::warn;

/// The subject of a verified certificate, or `None` if it is malformed. Warns of the first client that could sign other names.
pub(super) fn subject(certificate: &CertificateDer<'_>) -> Option<String> {
    static WARNED: Once = Once::new();
    let subject = distinguished_name::subject(certificate)?;
    if !WARNED.is_completed() && authority::may_issue(certificate) {
        WARNED.call_once(|| {
            warn!(
                subject,
                "a client logged in with a certificate that can sign others, so it could log in under any name; \
                 replace all such certificates, see docs/operate/certificates.md#trust-stores"
            );
        });
    }
    Some(subject)
}
