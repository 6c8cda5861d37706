//! Restricts a client to some cipher suites. A suite belongs to one TLS version, so this restricts versions too.

use rustls::SupportedCipherSuite;

use crate::tls::provider;

/// The IANA numbers of our suites that Java's `ssl.enabled.protocols` and `ssl.cipher.suites` allow.
///
/// # Errors
/// They allow none.
pub fn allowed_cipher_suites(versions: Option<&str>, names: Option<&str>) -> Result<Vec<u16>, String> {
    let allows = |list: Option<&str>, item: &str| list.is_none_or(|list| list.split(',').any(|one| one.trim() == item));
    let mut suites = provider().cipher_suites.clone();
    suites.retain(|suite| {
        allows(versions, if matches!(suite, SupportedCipherSuite::Tls13(_)) { "TLSv1.3" } else { "TLSv1.2" })
    });
    if suites.is_empty() {
        return Err("ssl.enabled.protocols must include TLSv1.2 or TLSv1.3".to_owned());
    }
    let choices = suites.iter().map(name).collect::<Vec<_>>().join(", ");
    suites.retain(|suite| allows(names, &name(suite)));
    if suites.is_empty() {
        return Err(format!("ssl.cipher.suites must include one of {choices}"));
    }
    Ok(suites.iter().map(|suite| u16::from(suite.suite())).collect())
}

fn name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}
