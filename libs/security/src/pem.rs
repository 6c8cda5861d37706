//! PEM files as tools and editors write them. A file is read whole or refused.
//!
//! rustls's reader silently skips a section that is indented, or that follows a byte order mark or another section's last line.
//! `cat` of two files produces the last two.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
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

struct Section<'a> {
    label: &'a str,
    first_line: usize,
    body: String,
}

impl Contents {
    /// Ignores text between sections, lines that start with `#`, and sections of other kinds.
    ///
    /// # Errors
    /// Names the line of a damaged section, and never quotes it.
    pub fn parse(bytes: &[u8]) -> Result<Contents, String> {
        let text = decode(bytes).replace("\r\n", "\n").replace('\r', "\n");
        let mut contents = Contents::default();
        let mut open: Option<Section<'_>> = None;
        let mut is_commented_out = false;
        for (number, line) in (1..).zip(text.lines()) {
            let mut rest = trim(line);
            if rest.starts_with('#') {
                is_commented_out |= rest.contains(BEGIN);
                continue;
            }
            while !rest.is_empty() {
                if let Some(mut section) = open.take() {
                    let (body, marker) = rest.split_at(rest.find(DASHES).unwrap_or(rest.len()));
                    section.body.extend(body.split_whitespace());
                    if marker.is_empty() {
                        open = Some(section);
                        break;
                    }
                    let after = marker.strip_prefix(&format!("{END}{}{DASHES}", section.label));
                    rest = trim(after.ok_or_else(|| damaged(section.first_line))?);
                    contents.add(&section)?;
                } else if let Some((label, after)) = rest.strip_prefix(BEGIN).and_then(|rest| rest.split_once(DASHES)) {
                    open = Some(Section { label, first_line: number, body: String::new() });
                    (rest, is_commented_out) = (after, false);
                } else if has_marker(rest, "BEGIN") || (has_marker(rest, "END") && !is_commented_out) {
                    return Err(damaged(number));
                } else {
                    break;
                }
            }
        }
        let last_line = text.rsplit('\n').next().unwrap_or_default();
        match open {
            Some(section) => Err(damaged(section.first_line)),
            None if !last_line.is_empty() && BEGIN.starts_with(last_line) => Err(damaged(text.lines().count())),
            None => Ok(contents),
        }
    }

    fn add(&mut self, section: &Section<'_>) -> Result<(), String> {
        let line = section.first_line;
        let der = || STANDARD_NO_PAD.decode(section.body.trim_end_matches('=')).map_err(|_| damaged(line));
        let not_a_certificate = || {
            format!(
                "the PEM section at line {line} is not a plain X.509 certificate; restore it, or convert it with \
                 `openssl x509 -clrtrust` or `openssl pkcs7 -print_certs`"
            )
        };
        match section.label {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" | "PKCS7" => {
                self.certificates.push(Certificate::parse(der()?.into()).ok_or_else(not_a_certificate)?);
            }
            // An encrypted key in OpenSSL's older format.
            _ if section.body.starts_with("Proc-Type:") => {}
            "PRIVATE KEY" => self.keys.push(PrivateKeyDer::Pkcs8(der()?.into())),
            "ENCRYPTED PRIVATE KEY" => self.encrypted_keys.extend(der().ok()),
            "RSA PRIVATE KEY" => self.keys.push(PrivateKeyDer::Pkcs1(der()?.into())),
            "EC PRIVATE KEY" => self.keys.push(PrivateKeyDer::Sec1(der()?.into())),
            _ => {}
        }
        Ok(())
    }
}

pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    let lines: Vec<String> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!("{BEGIN}{label}{DASHES}\n{}\n{END}{label}{DASHES}\n", lines.join("\n"))
}

/// PowerShell's `>` writes UTF-16. Markers and base64 are ASCII, so dropping the zero bytes decodes it in either byte order, also
/// where it is only a part of the file.
fn decode(bytes: &[u8]) -> String {
    let bytes: Vec<u8> = bytes.iter().copied().filter(|byte| !matches!(byte, 0 | 0xfe | 0xff)).collect();
    String::from_utf8_lossy(&bytes).into_owned()
}

fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
}

/// Word processors replace hyphens with dashes.
fn has_marker(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| {
        line[..at].trim_end().chars().rev().take_while(|c| matches!(c, '-' | '\u{2013}' | '\u{2014}')).count() >= 2
    })
}

fn damaged(line: usize) -> String {
    format!("the PEM section at line {line} is truncated or malformed; copy the file again")
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
