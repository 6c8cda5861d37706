//! A regular expression that a person has typed for a search.

use std::str::FromStr;

use regex::bytes::{Regex, RegexBuilder};

/// It matches anywhere in a text, in time linear in the text's length. As in grep, `^` and `$` match at each line.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    pub fn text(&self) -> &str {
        self.0.as_str()
    }

    pub fn is_in(&self, bytes: &[u8]) -> bool {
        // The last line feed starts no line. Otherwise `^$` would find a blank one in each of Docker's records.
        let is_in_line = || self.0.find(bytes).is_some_and(|found| found.start() < bytes.len());
        self.0.is_match(bytes) && (!bytes.ends_with(b"\n") || is_in_line())
    }
}

impl FromStr for Pattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Pattern, String> {
        let built = RegexBuilder::new(text).multi_line(true).crlf(true).size_limit(COMPILED_BYTES_MAX).build();
        built.map(Pattern).map_err(|error| {
            if let regex::Error::CompiledTooBig(_) = error {
                return r"the regular expression is too large; repeat less, or write [a-z0-9] for \w".to_owned();
            }
            // The lines before the last one draw the place of the error.
            let message = error.to_string();
            let reason = message.lines().next_back().unwrap_or_default().trim_start_matches("error: ");
            format!("'{text:.40}' is not a regular expression: {reason}")
        })
    }
}

const COMPILED_BYTES_MAX: usize = 2 << 20;
