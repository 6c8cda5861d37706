//! Regular expressions: from ECMAScript's syntax to that of the `regex` crate, within a memory budget.

use regex::{Regex, RegexBuilder};

const PATTERN_BYTES_MAX: usize = 4096;
/// A pattern is charged the first of these sizes into which it compiles.
const COMPILED_BYTES: [usize; 3] = [8 << 10, 128 << 10, 2 << 20];
const ALL_COMPILED_BYTES_MAX: usize = 32 << 20;
const SPACES: &str = r"\t-\r \xA0\x{1680}\x{2000}-\x{200A}\x{2028}\x{2029}\x{202F}\x{205F}\x{3000}\x{FEFF}";

pub(super) struct Compiled {
    pub(super) regex: Regex,
    bytes: usize,
}

impl Compiled {
    /// The steps that a search of `text` is charged.
    pub(super) fn cost(&self, text: &str) -> usize {
        1 + text.len() * (self.bytes / COMPILED_BYTES[0]) / 64
    }
}

/// `None` for a pattern with lookaround or backreferences, and for one that exceeds the budget.
pub(super) fn compile_all(patterns: &[String]) -> Vec<Option<Compiled>> {
    let mut left = ALL_COMPILED_BYTES_MAX;
    let compile = |pattern: &String| {
        let translated = translate(pattern).filter(|_| pattern.len() <= PATTERN_BYTES_MAX)?;
        for bytes in COMPILED_BYTES {
            left = left.checked_sub(bytes)?;
            match RegexBuilder::new(&translated).size_limit(bytes).build() {
                Ok(regex) => return Some(Compiled { regex, bytes }),
                Err(regex::Error::CompiledTooBig(_)) => {}
                Err(_) => break,
            }
        }
        None
    };
    patterns.iter().map(compile).collect()
}

/// `None` if a group, class or escape is not closed. The result has none of the escapes that boon rewrites in quadratic time.
pub(super) fn translate(pattern: &str) -> Option<String> {
    let (mut out, mut groups, mut in_class) = (String::new(), 0usize, false);
    let mut rest = pattern.chars();
    while let Some(character) = rest.next() {
        let ahead = rest.as_str();
        match character {
            '\\' => match rest.next()? {
                class @ ('d' | 'D' | 'w' | 'W' | 's' | 'S') => {
                    out.push_str(if class.is_ascii_uppercase() { "[^" } else { "[" });
                    out.push_str(match class {
                        'd' | 'D' => "0-9",
                        'w' | 'W' => "0-9A-Za-z_",
                        _ => SPACES,
                    });
                    out.push(']');
                }
                'b' => out.push_str(if in_class { r"\x08" } else { r"(?-u:\b)" }),
                '0' => out.push_str(r"\x00"),
                literal @ ('<' | '>' | 'a') => out.push(literal),
                other => out.extend(['\\', other]),
            },
            '[' | '&' | '~' if in_class => out.extend(['\\', character]),
            '-' if in_class && (out.ends_with('-') || [r"\d", r"\w", r"\s"].iter().any(|s| ahead.starts_with(s))) => {
                out.push_str(r"\-");
            }
            '[' if ahead.starts_with(']') || ahead.starts_with("^]") => {
                out.push_str(if rest.next() == Some('^') && rest.next().is_some() { "(?s:.)" } else { "[a&&b]" });
            }
            _ => {
                match character {
                    '[' | ']' => in_class = character == '[',
                    '(' if !in_class => groups += 1,
                    ')' if !in_class => groups = groups.checked_sub(1)?,
                    _ => {}
                }
                out.push(character);
            }
        }
    }
    (groups == 0 && !in_class).then_some(out)
}

/// Whether the patterns require different starts, so that no text matches both.
pub(super) fn are_disjoint(first: &str, second: &str) -> bool {
    literal_start(first).bytes().zip(literal_start(second).bytes()).any(|(a, b)| a != b)
}

fn literal_start(pattern: &str) -> &str {
    let Some(rest) = pattern.strip_prefix('^').filter(|rest| !rest.contains('|')) else { return "" };
    let length = rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"_-:/@".contains(byte)).count();
    let last_is_optional = rest[length..].starts_with(['?', '*', '{']);
    &rest[..length.saturating_sub(usize::from(last_is_optional))]
}
