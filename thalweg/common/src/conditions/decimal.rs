//! Compares numbers by their digits. A float cannot tell two ids of 20 digits apart.

use std::borrow::Cow;
use std::cmp::Ordering;

/// The number `0.DIGITS × 10^exponent`, with a sign.
#[derive(Clone, Debug)]
pub(super) struct Decimal<'a> {
    /// Its order with zero.
    sign: Ordering,
    exponent: i128,
    /// From the first to the last digit that is not 0. A point between them means nothing.
    digits: Cow<'a, str>,
}

impl<'a> Decimal<'a> {
    /// Reads JSON's numbers, and also `+1`, `007`, `.5` and `5.`. An exponent must fit in 64 bits.
    pub(super) fn parse(text: &'a str) -> Option<Decimal<'a>> {
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        let length = unsigned.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').count();
        let (mantissa, rest) = unsigned.split_at(length);
        let power: i64 = if rest.is_empty() { 0 } else { rest.strip_prefix(['e', 'E'])?.parse().ok()? };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        if whole.len() + fraction.len() == 0 || fraction.contains('.') {
            return None;
        }

        let significant = mantissa.trim_start_matches(['0', '.']);
        if significant.is_empty() {
            return Some(Decimal { sign: Ordering::Equal, exponent: 0, digits: Cow::Borrowed("") });
        }
        let digit_count = significant.len() - usize::from(significant.contains('.'));
        Some(Decimal {
            sign: if text.starts_with('-') { Ordering::Less } else { Ordering::Greater },
            exponent: i128::from(power) + digit_count as i128 - fraction.len() as i128,
            digits: Cow::Borrowed(significant.trim_end_matches(['0', '.'])),
        })
    }

    pub(super) fn into_owned(self) -> Decimal<'static> {
        Decimal { sign: self.sign, exponent: self.exponent, digits: Cow::Owned(self.digits.into_owned()) }
    }

    pub(super) fn compare(&self, other: &Decimal) -> Ordering {
        let size = self.exponent.cmp(&other.exponent).then_with(|| self.digits().cmp(other.digits()));
        self.sign.cmp(&other.sign).then(if self.sign == Ordering::Less { size.reverse() } else { size })
    }

    fn digits(&self) -> impl Iterator<Item = u8> {
        self.digits.bytes().filter(|byte| *byte != b'.')
    }
}
