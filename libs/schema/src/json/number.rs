//! JSON numbers by their value: order, multiples, and one text for each.

use std::cmp::Ordering;
use std::fmt;

use crate::decimal::Decimal;

/// `digits` times ten to the power of `exponent`. `digits` has no zero at either end, and is empty for zero.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Number {
    is_negative: bool,
    digits: String,
    exponent: i64,
}

impl Number {
    /// `text` is a JSON number. `None` if its exponent has more than 32 bits.
    pub(super) fn parse(text: &str) -> Option<Number> {
        let Decimal { is_negative, digits, exponent } = Decimal::parse(text)?.trimmed();
        Some(Number { is_negative, digits, exponent })
    }

    pub(super) fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    pub(super) fn is_positive(&self) -> bool {
        !self.is_negative && !self.digits.is_empty()
    }

    /// Whether validation, which computes with doubles, is exact for this number.
    pub(super) fn is_short(&self) -> bool {
        self.digits.len() <= 15 && self.magnitude().abs() <= 15
    }

    /// The digits before the decimal point.
    fn magnitude(&self) -> i64 {
        self.digits.len() as i64 + self.exponent
    }

    /// The absolute value in units of ten to the power of `exponent`, if that is a whole number that fits.
    fn units(&self, exponent: i64) -> Option<i128> {
        let digits = if self.digits.is_empty() { 0 } else { self.digits.parse::<i128>().ok()? };
        digits.checked_mul(10i128.checked_pow(u32::try_from(self.exponent - exponent).ok()?)?)
    }

    pub(super) fn to_integer(&self) -> Option<i128> {
        self.units(0).map(|units| if self.is_negative { -units } else { units })
    }

    /// False also if the numbers are too long to tell.
    pub(super) fn is_multiple_of(&self, divisor: &Number) -> bool {
        let exponent = self.exponent.min(divisor.exponent);
        self.units(exponent).zip(divisor.units(exponent)).is_some_and(|(a, b)| a.checked_rem(b) == Some(0))
    }
}

/// The double that prints as the JSON number `text`, if there is one.
pub(super) fn exact_double(text: &str) -> Option<f64> {
    let double = text.parse::<f64>().ok().filter(|double| double.is_finite())?;
    if text.len() <= 15 && double.is_normal() {
        return Some(double);
    }
    let number = Number::parse(text)?;
    let precision = number.digits.len().clamp(1, 100) - 1;
    let prints_alike = |printed: String| Number::parse(&printed).as_ref() == Some(&number);
    (prints_alike(format!("{double:e}")) || prints_alike(format!("{double:.precision$e}"))).then_some(double)
}

impl Ord for Number {
    fn cmp(&self, other: &Number) -> Ordering {
        let sign = |number: &Number| i8::from(number.is_positive()) - i8::from(number.is_negative);
        let absolute = (self.magnitude(), &self.digits).cmp(&(other.magnitude(), &other.digits));
        sign(self).cmp(&sign(other)).then(if self.is_negative { absolute.reverse() } else { absolute })
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Number) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// One text for each value. It is part of a schema's identity, so it must never change.
impl fmt::Display for Number {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = (if self.is_negative { "-" } else { "" }, &self.digits);
        match (self.exponent, self.magnitude()) {
            _ if digits.is_empty() => formatter.write_str("0"),
            (zeros @ 0..=20, _) => write!(formatter, "{sign}{digits}{}", "0".repeat(zeros as usize)),
            (..0, whole @ 1..) => {
                let (whole, fraction) = digits.split_at(whole as usize);
                write!(formatter, "{sign}{whole}.{fraction}")
            }
            (..0, zeros @ -6..=0) => write!(formatter, "{sign}0.{}{digits}", "0".repeat(-zeros as usize)),
            (exponent, _) => write!(formatter, "{sign}{digits}e{exponent}"),
        }
    }
}
