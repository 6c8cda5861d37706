//! Translates RE2 patterns, which Kafka's requests carry, to the syntax of the `regex` crate.
//!
//! The two look alike and differ in many details: `[\w-.]`, `a{,3}`, `\Q..\E` and `\101` are errors in the crate, and `[a&&b]`,
//! `[[a]]`, `\<`, `\w` and `\s` mean something else there. The translation therefore spells out every literal, class and flag.

/// The characters of the texts that a pattern is matched against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Alphabet {
    /// Keeps classes such as `.` and `\pL` small when they are compiled.
    Ascii,
    Unicode,
}

/// A pattern for `regex::bytes` that matches the texts that `pattern` matches as a whole. It captures nothing.
///
/// `None` if `pattern` is not RE2 syntax. The names of Unicode classes are left for the crate to check.
pub fn translate(pattern: &str, alphabet: Alphabet) -> Option<String> {
    let mut translator = Translator {
        rest: pattern,
        alphabet,
        out: "^(?:".to_owned(),
        flags: Flags::default(),
        groups: Vec::new(),
        operand: None,
    };
    while let Some(next) = translator.next() {
        translator.item(next)?;
    }
    translator.groups.is_empty().then(|| translator.out + ")$")
}

struct Translator<'a> {
    rest: &'a str,
    alphabet: Alphabet,
    out: String,
    flags: Flags,
    /// For each open group, its position in `out` and the flags outside it.
    groups: Vec<(usize, Flags)>,
    /// What a repetition applies to: its position in `out`, and whether it is a repetition itself.
    operand: Option<(usize, bool)>,
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multiline: bool,
    dot_matches_newline: bool,
}

impl<'a> Translator<'a> {
    fn item(&mut self, first: char) -> Option<()> {
        if let Some(operator) = self.repetition(first) {
            return self.repeat(&operator);
        }
        match first {
            '(' => self.open_group()?,
            ')' => {
                let (start, flags) = self.groups.pop()?;
                self.out.push(')');
                (self.flags, self.operand) = (flags, Some((start, false)));
            }
            '|' => {
                self.out.push('|');
                self.operand = None;
            }
            '^' | '$' if self.flags.is_multiline => self.push(&format!("(?m:{first})")),
            '^' | '$' => self.push(&first.to_string()),
            '.' => self.push(&self.restricted(if self.flags.dot_matches_newline { ANY } else { r"[^\n]" })),
            '[' => {
                let class = self.bracketed_class()?;
                self.push_class(&class);
            }
            '\\' => self.escape()?,
            literal => self.push_literal(literal.into()),
        }
        Some(())
    }

    /// Consumes the rest of the operator that starts with `first`. A brace that starts none is a literal.
    fn repetition(&mut self, first: char) -> Option<String> {
        if first != '{' {
            return "*+?".contains(first).then(|| first.to_string());
        }
        let (bounds, after) = self.rest.split_at(self.rest.find(|c: char| !c.is_ascii_digit() && c != ',')?);
        let is_number = |text: &str| text == "0" || !(text.is_empty() || text.starts_with('0') || text.contains(','));
        let (min, max) = bounds.split_once(',').unwrap_or((bounds, ""));
        self.rest = after.strip_prefix('}').filter(|_| is_number(min) && (max.is_empty() || is_number(max)))?;
        Some(format!("{{{bounds}}}"))
    }

    fn repeat(&mut self, operator: &str) -> Option<()> {
        // Laziness does not change which texts match.
        self.skip("?");
        if self.next_starts_repetition() {
            return None;
        }
        let (start, is_repetition) = self.operand?;
        // As in `a+(?i)?`, where the second operator must not make the first one lazy.
        if is_repetition {
            self.out.insert_str(start, "(?:");
            self.out.push(')');
        }
        self.out.push_str(operator);
        self.operand = Some((start, true));
        Some(())
    }

    fn next_starts_repetition(&mut self) -> bool {
        let rest = self.rest;
        let starts = self.next().and_then(|first| self.repetition(first)).is_some();
        self.rest = rest;
        starts
    }

    fn open_group(&mut self) -> Option<()> {
        let outer = self.flags;
        if self.skip("?P<") || self.skip("?<") {
            self.until(">").filter(|name| is_name(name))?;
        } else if self.skip("?") {
            self.set_flags()?;
            if self.next()? == ')' {
                return Some(());
            }
        }
        self.groups.push((self.out.len(), outer));
        self.out.push_str("(?:");
        self.operand = None;
        Some(())
    }

    /// Stops before the closing `:` or `)`.
    fn set_flags(&mut self) -> Option<()> {
        let (letters, after) = self.rest.split_at(self.rest.find([':', ')'])?);
        self.rest = after;
        let (set, cleared) =
            letters.split_once('-').filter(|(_, cleared)| !cleared.is_empty()).unwrap_or((letters, ""));
        for (letter, value) in set.chars().map(|letter| (letter, true)).chain(cleared.chars().map(|one| (one, false))) {
            match letter {
                'i' => self.flags.ignores_case = value,
                'm' => self.flags.is_multiline = value,
                's' => self.flags.dot_matches_newline = value,
                'U' => {}
                _ => return None,
            }
        }
        Some(())
    }

    /// After a backslash outside brackets.
    fn escape(&mut self) -> Option<()> {
        match self.next()? {
            'A' => self.push("^"),
            'z' => self.push("$"),
            'b' => self.push(r"(?-u:\b)"),
            'B' => self.push(r"(?-u:\B)"),
            'C' => self.push("(?s-u:.)"),
            'Q' => {
                let quoted = self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
                quoted.chars().for_each(|literal| self.push_literal(literal.into()));
            }
            letter if CLASS_LETTERS.contains(letter) => {
                let class = self.escaped_class(letter)?;
                self.push_class(&class);
            }
            other => {
                let code = self.escaped_character(other)?;
                self.push_literal(code);
            }
        }
        Some(())
    }

    /// After `[`. Brackets do not nest, and a hyphen that cannot form a range is a literal.
    fn bracketed_class(&mut self) -> Option<String> {
        let negation = if self.skip("^") { "^" } else { "" };
        let mut items = String::new();
        while items.is_empty() || !self.skip("]") {
            let letter = self.rest.strip_prefix('\\').and_then(|after| after.chars().next());
            if let Some((name, after)) = self.rest.strip_prefix("[:").and_then(|after| after.split_once(":]")) {
                let (negation, name) = name.split_at(name.starts_with('^').into());
                POSIX_CLASSES.split(' ').find(|known| *known == name)?;
                let name = if self.flags.ignores_case && matches!(name, "lower" | "upper") { "alpha" } else { name };
                items.push_str(&format!("[[:{negation}{name}:]]"));
                self.rest = after;
            } else if let Some(letter) = letter.filter(|letter| CLASS_LETTERS.contains(*letter)) {
                self.rest = &self.rest[2..];
                items.push_str(&self.escaped_class(letter)?);
            } else {
                let low = self.class_character()?;
                let high = if !self.rest.starts_with("-]") && self.skip("-") { self.class_character()? } else { low };
                items.push_str(&(low <= high).then(|| self.range(low, high))?);
            }
        }
        Some(format!("[{negation}{items}]"))
    }

    fn class_character(&mut self) -> Option<u32> {
        match self.next()? {
            '\\' => self.next().and_then(|first| self.escaped_character(first)),
            literal => Some(literal.into()),
        }
    }

    /// After a backslash and one of [`CLASS_LETTERS`].
    fn escaped_class(&mut self, letter: char) -> Option<String> {
        let mut is_negated = letter.is_ascii_uppercase();
        let items = match letter.to_ascii_lowercase() {
            'd' => "0-9".to_owned(),
            's' => r"\t\n\f\r ".to_owned(),
            'w' => "0-9A-Z_a-z".to_owned(),
            _ => {
                let name = if self.skip("{") { self.until("}")?.to_owned() } else { self.next()?.to_string() };
                is_negated ^= name.starts_with('^');
                match name.strip_prefix('^').unwrap_or(&name) {
                    // The crate has no surrogates, and its `C` includes unassigned code points.
                    "Cs" => NOTHING.to_owned(),
                    "C" => r"\p{Cc}\p{Cf}\p{Co}".to_owned(),
                    "Ll" | "Lu" if self.folds_itself() => "A-Za-z".to_owned(),
                    name => is_name(name).then(|| format!(r"\p{{{name}}}"))?,
                }
            }
        };
        Some(format!("[{}{items}]", if is_negated { "^" } else { "" }))
    }

    /// The code point of the escape that starts with a backslash and `first`.
    fn escaped_character(&mut self, first: char) -> Option<u32> {
        let hex = |digits: &str| u32::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'));
        match first {
            '0'..='7' => {
                let count = self.rest.bytes().take(2).take_while(|digit| (b'0'..=b'7').contains(digit)).count();
                let digits = format!("{first}{}", self.take(count)?);
                // Any other single digit would be a backreference.
                u32::from_str_radix(&digits, 8).ok().filter(|_| first == '0' || count > 0)
            }
            'x' if self.skip("{") => hex(self.until("}")?).filter(|code| *code <= char::MAX.into()),
            'x' => hex(self.take(2)?),
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0A),
            'v' => Some(0x0B),
            'f' => Some(0x0C),
            'r' => Some(0x0D),
            other => (!other.is_ascii_alphanumeric()).then_some(other.into()),
        }
    }

    fn push_literal(&mut self, code: u32) {
        self.push_folded(&self.range(code, code));
    }

    fn range(&self, low: u32, high: u32) -> String {
        // RE2 also folds the long s and the Kelvin sign.
        let is_within = |other: char| (low..=high).contains(&other.into());
        let is_folded = |letter: &char| {
            is_within(letter.to_ascii_lowercase())
                || is_within(letter.to_ascii_uppercase())
                || (matches!(letter, 's' | 'S') && is_within('\u{17F}'))
                || (matches!(letter, 'k' | 'K') && is_within('\u{212A}'))
        };
        let letters = ('A'..='Z').chain('a'..='z').filter(|letter| self.folds_itself() && is_folded(letter));
        format!("[{}{}]", without_surrogates(low, high), String::from_iter(letters))
    }

    /// The crate folds a class by visiting each of its code points, which takes milliseconds for a wide one.
    fn folds_itself(&self) -> bool {
        self.flags.ignores_case && self.alphabet == Alphabet::Ascii
    }

    fn push_class(&mut self, class: &str) {
        self.push_folded(&self.restricted(class));
    }

    fn restricted(&self, class: &str) -> String {
        match self.alphabet {
            Alphabet::Ascii => format!(r"[{class}&&\x00-\x7F]"),
            Alphabet::Unicode => class.to_owned(),
        }
    }

    fn push_folded(&mut self, class: &str) {
        if self.flags.ignores_case && !self.folds_itself() {
            self.push(&format!("(?i:{class})"))
        } else {
            self.push(class)
        }
    }

    fn push(&mut self, operand: &str) {
        self.operand = Some((self.out.len(), false));
        self.out.push_str(operand);
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn take(&mut self, byte_count: usize) -> Option<&'a str> {
        let (taken, after) = self.rest.split_at_checked(byte_count)?;
        self.rest = after;
        Some(taken)
    }

    fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|after| self.rest = after).is_some()
    }

    /// Consumes `end` too. Consumes nothing if it is missing.
    fn until(&mut self, end: &str) -> Option<&'a str> {
        let (before, after) = self.rest.split_once(end)?;
        self.rest = after;
        Some(before)
    }
}

/// A class of the code points from `low` to `high`. No text holds a surrogate, and the crate refuses them.
fn without_surrogates(low: u32, high: u32) -> String {
    let low = if char::from_u32(low).is_some() { low } else { 0xE000 };
    let high = if char::from_u32(high).is_some() { high } else { 0xD7FF };
    if low <= high { format!(r"[\x{{{low:X}}}-\x{{{high:X}}}]") } else { NOTHING.to_owned() }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || c == '_')
}

const ANY: &str = r"[\x00-\x{10FFFF}]";
const NOTHING: &str = "[a&&b]";
const CLASS_LETTERS: &str = "dDsSwWpP";
const POSIX_CLASSES: &str = "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";
