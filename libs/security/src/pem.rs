//! PEM files as tools and editors write them. A file is read whole or refused.
//!
//! The readers of rustls and of the `pem` crate silently skip a section with a damaged marker, so this module pairs the markers.

use std::sync::LazyLock;

use pem::{EncodeConfig, LineEnding, Pem};
use regex::Regex;
use rustls::pki_types::PrivateKeyDer;

use crate::chain::Certificate;

/// The certificates and private keys of a file, in its order.
#[derive(Default)]
pub(crate) struct Contents {
    pub certificates: Vec<Certificate>,
    pub keys: Vec<PrivateKeyDer<'static>>,
    /// `EncryptedPrivateKeyInfo`, DER.
    pub encrypted_keys: Vec<Vec<u8>>,
}

impl Contents {
    /// Ignores text between sections, lines that start with `#`, and sections of other kinds.
    ///
    /// # Errors
    /// Names the line of a damaged section, and never quotes it.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Contents, String> {
        // A byte that is not Unicode may stand only in ignored text. In a section, its replacement is no base64.
        let text = encoding_rs::UTF_8.decode(bytes).0.replace("\r\n", "\n").replace('\r', "\n");
        let significant = Vec::from_iter(bytes.iter().copied().filter(|byte| *byte != 0));
        if significant.windows(BEGIN.len()).filter(|part| *part == BEGIN.as_bytes()).count()
            != text.matches(BEGIN).count()
        {
            return Err("the file mixes encodings, or is UTF-16 without a byte-order mark; save it as UTF-8".to_owned());
        }
        let line_at = |position: usize| text[..position].matches('\n').count() + 1;
        let mut contents = Contents::default();
        let (mut open, mut is_commented_out) = (None, false);
        for marker in MARKER.find_iter(&text) {
            match (open, marker.as_str()) {
                (_, comment) if is_comment(comment) => is_commented_out |= comment.contains(BEGIN),
                (None, begin) if begin.ends_with("BEGIN") => (open, is_commented_out) = (Some(marker.start()), false),
                (None, _) if is_commented_out => {}
                (None, _) => return Err(damaged(line_at(marker.start()))),
                (Some(start), _) => {
                    contents.add(&text[start..marker.end()], || line_at(start))?;
                    open = None;
                }
            }
        }
        let last_line = text.rsplit('\n').next().unwrap_or_default();
        match open {
            Some(start) => Err(damaged(line_at(start))),
            None if !last_line.is_empty() && BEGIN.starts_with(last_line) => Err(damaged(line_at(text.len()))),
            None => Ok(contents),
        }
    }

    fn add(&mut self, section: &str, line: impl Fn() -> usize) -> Result<(), String> {
        // An encrypted key in OpenSSL's older format. Only it has headers, which end at an empty line.
        if section.contains("Proc-Type:") && section.ends_with("PRIVATE KEY-----") {
            return Ok(());
        }
        let section = pem::parse(String::from_iter(section.lines().filter(|line| !is_comment(line))));
        let section = section.map_err(|_| damaged(line()))?;
        let der = section.contents().to_vec();
        let not_a_certificate = || {
            format!(
                "the PEM section at line {} is not a plain X.509 certificate; restore it, or convert it with \
                 `openssl x509 -clrtrust` or `openssl pkcs7 -print_certs`",
                line()
            )
        };
        match section.tag() {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" | "PKCS7" => {
                self.certificates.push(Certificate::parse(der.into()).ok_or_else(not_a_certificate)?);
            }
            "PRIVATE KEY" => self.keys.push(PrivateKeyDer::Pkcs8(der.into())),
            "ENCRYPTED PRIVATE KEY" => self.encrypted_keys.push(der),
            "RSA PRIVATE KEY" => self.keys.push(PrivateKeyDer::Pkcs1(der.into())),
            "EC PRIVATE KEY" => self.keys.push(PrivateKeyDer::Sec1(der.into())),
            _ => {}
        }
        Ok(())
    }
}

pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

/// `cat` leaves the byte-order mark of a later file at the start of a line.
fn is_comment(line: &str) -> bool {
    line.trim_start_matches('\u{feff}').trim_start().starts_with('#')
}

fn damaged(line: usize) -> String {
    format!("the PEM section at line {line} is truncated or malformed; copy the file again")
}

const BEGIN: &str = "-----BEGIN ";
/// A comment, the start of a section, or its end. A word processor turns hyphens into other dashes.
static MARKER: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?m)^\x{feff}*[^\S\n]*#.*|\p{Pd}{2,} *(BEGIN|END[^\n-]*-{0,5})").expect("the pattern is valid")
});
