//! Reads decimal numbers exactly.

/// `digits` times ten to the power of `exponent`.
pub(crate) struct Decimal {
    /// False for zero.
    pub is_negative: bool,
    /// Without leading zeros, so empty for zero.
    pub digits: String,
    pub exponent: i64,
}

impl Decimal {
    /// Takes the syntax of a JSON number, and leading zeros. Keeps the zeros at the end, so `1.50` has the exponent -2.
    /// `None` also if the written exponent has more than 32 bits.
    pub(crate) fn parse(text: &str) -> Option<Decimal> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        if whole.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let exponent = i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64;
        let digits = digits.trim_start_matches('0').to_owned();
        Some(Decimal { is_negative: unsigned.len() < text.len() && !digits.is_empty(), digits, exponent })
    }

    /// Without zeros at the end of the digits, so that equal numbers have equal fields.
    pub(crate) fn trimmed(mut self) -> Decimal {
        let length = self.digits.trim_end_matches('0').len();
        self.exponent = if length == 0 { 0 } else { self.exponent + (self.digits.len() - length) as i64 };
        self.digits.truncate(length);
        self
    }
}
