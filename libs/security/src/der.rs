//! DER elements of up to 64 KiB, for the places that need a certificate's or a key's exact bytes.

/// Takes one element off the front, and returns its tag and contents.
pub(crate) fn take<'a>(der: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let (tag, length, rest) = match *der {
        [tag, length @ 0..=0x7f, rest @ ..] | [tag, 0x81, length, rest @ ..] => (*tag, u16::from(*length), rest),
        [tag, 0x82, high, low, rest @ ..] => (*tag, u16::from_be_bytes([*high, *low]), rest),
        _ => return None,
    };
    let (contents, rest) = rest.split_at_checked(usize::from(length))?;
    *der = rest;
    Some((tag, contents))
}

/// As [`take`], but only an element with this tag. Otherwise `der` stays as it is.
pub(crate) fn take_tagged<'a>(der: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    if der.first() == Some(&tag) { Some(take(der)?.1) } else { None }
}

/// An element whose contents are `parts`, one after the other.
pub(crate) fn encode(tag: u8, parts: &[&[u8]]) -> Option<Vec<u8>> {
    let contents = parts.concat();
    let header = match u16::try_from(contents.len()).ok()?.to_be_bytes() {
        [0, length @ 0..=0x7f] => vec![tag, length],
        [0, length] => vec![tag, 0x81, length],
        [high, low] => vec![tag, 0x82, high, low],
    };
    Some([header, contents].concat())
}

/// The parts of an X.509 certificate of any version (RFC 5280 section 4.1).
pub(crate) struct CertificateParts<'a> {
    /// The whole `TBSCertificate`, which the issuer signed.
    pub signed: &'a [u8],
    /// The elements from the serial number to the public key.
    pub fields: &'a [u8],
    /// The contents of the subject and of the signature's algorithm identifier.
    pub subject: &'a [u8],
    pub signature_algorithm: &'a [u8],
    /// The elements in the list of extensions.
    pub extensions: &'a [u8],
    /// The elements after `signed`.
    pub signature: &'a [u8],
}

impl<'a> CertificateParts<'a> {
    /// `None` if the structure is malformed or anything follows it.
    pub(crate) fn of(mut der: &'a [u8]) -> Option<CertificateParts<'a>> {
        let whole = take_tagged(&mut der, SEQUENCE).filter(|_| der.is_empty())?;
        let mut signature = whole;
        let mut rest = take_tagged(&mut signature, SEQUENCE)?;
        take_tagged(&mut rest, VERSION);
        let from_serial = rest;
        take_tagged(&mut rest, INTEGER)?;
        let mut next = || take_tagged(&mut rest, SEQUENCE);
        let [signature_algorithm, _issuer, _validity, subject, _key] = [next()?, next()?, next()?, next()?, next()?];
        let fields = &from_serial[..from_serial.len() - rest.len()];
        take_tagged(&mut rest, ISSUER_UNIQUE_ID);
        take_tagged(&mut rest, SUBJECT_UNIQUE_ID);
        let extensions = match take_tagged(&mut rest, EXTENSIONS) {
            Some(mut list) => take_tagged(&mut list, SEQUENCE).filter(|_| list.is_empty())?,
            None => &[],
        };
        let signed = &whole[..whole.len() - signature.len()];
        rest.is_empty().then_some(CertificateParts {
            signed,
            fields,
            subject,
            signature_algorithm,
            extensions,
            signature,
        })
    }
}

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
pub(crate) const VERSION: u8 = 0xa0;
pub(crate) const EXTENSIONS: u8 = 0xa3;
const ISSUER_UNIQUE_ID: u8 = 0x81;
const SUBJECT_UNIQUE_ID: u8 = 0x82;
