//! Exact conversions between decimal digits and big-endian two's complement.

use super::binary::Fault;
use crate::decimal::Decimal;

impl Decimal {
    pub(super) fn from_bytes(bytes: &[u8], scale: i64) -> Result<Decimal, Fault> {
        let mut magnitude = without_sign_extension(bytes).to_vec();
        if magnitude.len() > BYTES_MAX {
            return Err(Fault::new(format!("a decimal has more than {DIGITS_MAX} digits")));
        }
        let is_negative = is_negative(bytes);
        if is_negative {
            negate(&mut magnitude);
        }
        let mut groups = Vec::new();
        while magnitude.iter().any(|&byte| byte != 0) {
            let mut remainder = 0;
            for byte in &mut magnitude {
                let dividend = remainder << 8 | u64::from(*byte);
                (*byte, remainder) = ((dividend / GROUP) as u8, dividend % GROUP);
            }
            groups.push(format!("{remainder:016}"));
        }
        groups.reverse();
        Ok(Decimal { is_negative, digits: groups.concat().trim_start_matches('0').to_owned(), exponent: -scale })
    }

    /// `None` above [`DIGITS_MAX`] digits.
    pub(crate) fn from_unscaled(bytes: &[u8], scale: i64) -> Option<Decimal> {
        Decimal::from_bytes(bytes, scale).ok()
    }

    /// `None` unless these digits hold the number exactly. `precision` is at most 38.
    pub(crate) fn to_unscaled(&self, precision: u32, scale: u32) -> Option<i128> {
        let digits = self.rescaled(precision, scale.into()).ok()?.digits;
        let magnitude: i128 = if digits.is_empty() { 0 } else { digits.parse().ok()? };
        Some(if self.is_negative { -magnitude } else { magnitude })
    }

    /// The count of digits after the point, as written.
    pub(super) fn scale(&self) -> i64 {
        -self.exponent
    }

    /// The same number with `scale` digits after the point, and at most `precision` digits in all.
    pub(super) fn rescaled(&self, precision: u32, scale: i64) -> Result<Decimal, Fault> {
        let mut digits = self.digits.trim_end_matches('0').to_owned();
        if !digits.is_empty() {
            let zeros = self.exponent + scale + (self.digits.len() - digits.len()) as i64;
            let Ok(zeros) = usize::try_from(zeros) else {
                return Err(Fault::new(format!("the decimal has more than {scale} digits after the point")));
            };
            if digits.len() + zeros > precision as usize {
                return Err(too_many_digits(precision));
            }
            digits.push_str(&"0".repeat(zeros));
        }
        Ok(Decimal { is_negative: self.is_negative, digits, exponent: -scale })
    }

    /// `None` if the number has a fraction or is out of range.
    pub(super) fn to_i64(&self) -> Option<i64> {
        self.rescaled(19, 0).ok()?.to_text().parse().ok()
    }

    /// The digits without the exponent, in the fewest bytes. The cost is quadratic: call [`Decimal::rescaled`] first.
    pub(super) fn unscaled_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.digits.len() / 2 + 2];
        for digit in self.digits.bytes() {
            let mut carry = u16::from(digit - b'0');
            for byte in bytes.iter_mut().rev() {
                carry += u16::from(*byte) * 10;
                *byte = carry as u8;
                carry >>= 8;
            }
        }
        if self.is_negative {
            negate(&mut bytes);
        }
        without_sign_extension(&bytes).to_vec()
    }

    /// Keeps the scale: `1.50` stays `1.50`.
    pub(crate) fn to_text(&self) -> String {
        let sign = if self.is_negative { "-" } else { "" };
        let Some(scale) = usize::try_from(self.scale()).ok().filter(|&scale| scale <= DIGITS_MAX as usize) else {
            return format!("{sign}{:0>1}e{}", self.digits, self.exponent);
        };
        let padded = format!("{:0>width$}", self.digits, width = scale + 1);
        let (whole, fraction) = padded.split_at(padded.len() - scale);
        if scale == 0 { format!("{sign}{whole}") } else { format!("{sign}{whole}.{fraction}") }
    }

    /// Equal for equal numbers.
    pub(super) fn into_canonical(self) -> String {
        let Decimal { is_negative, digits, exponent } = self.trimmed();
        let sign = if is_negative { "-" } else { "" };
        if digits.is_empty() { "0".to_owned() } else { format!("{sign}{digits}e{exponent}") }
    }
}

/// `precision` is at most 38.
pub(super) fn to_i128(bytes: &[u8], precision: u32) -> Result<i128, Fault> {
    let bytes = without_sign_extension(bytes);
    let start = -i128::from(is_negative(bytes));
    let value = bytes.iter().fold(start, |value, &byte| value << 8 | i128::from(byte));
    if bytes.len() > 16 || value.unsigned_abs() >= 10u128.pow(precision) {
        return Err(too_many_digits(precision));
    }
    Ok(value)
}

/// `size` is at least the length of `bytes`.
pub(super) fn sign_extended(bytes: &[u8], size: usize) -> Vec<u8> {
    let mut extended = vec![if is_negative(bytes) { 0xff } else { 0 }; size.saturating_sub(bytes.len())];
    extended.extend_from_slice(bytes);
    extended
}

fn too_many_digits(precision: u32) -> Fault {
    Fault::new(format!("the decimal has more digits than its precision of {precision}"))
}

fn is_negative(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|&first| first >= 0x80)
}

fn without_sign_extension(mut bytes: &[u8]) -> &[u8] {
    while let [0, 0..0x80, ..] | [0xff, 0x80..=0xff, ..] = bytes {
        bytes = &bytes[1..];
    }
    bytes
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

/// The largest precision that PostgreSQL lets a column declare.
pub(super) const DIGITS_MAX: u32 = 1_000;
/// Holds any number of [`DIGITS_MAX`] digits.
const BYTES_MAX: usize = 416;
/// Sixteen digits. With one more byte, a remainder still fits 64 bits.
const GROUP: u64 = 10_000_000_000_000_000;
