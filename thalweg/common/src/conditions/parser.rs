//! Reads conditions from their text.

use std::cmp::Ordering::{self, Equal, Greater, Less};
use std::str::FromStr;

use super::decimal::Decimal;
use super::{Condition, Conditions, DATE_BYTES, Formula, Step, Test, time_in};

impl FromStr for Conditions {
    type Err = String;

    fn from_str(text: &str) -> Result<Conditions, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("the conditions have more than {TEXT_BYTES_MAX} bytes"));
        }
        let mut parser = Parser { rest: text, depth: 0, all: Vec::new() };
        let formula = parser.alternatives()?;
        if !parser.rest.is_empty() {
            return Err(parser.expected("'and' or 'or'"));
        }
        Ok(Conditions { text: text.to_owned(), all: parser.all, formula })
    }
}

struct Parser<'a> {
    rest: &'a str,
    /// The number of open parentheses.
    depth: usize,
    all: Vec<Condition>,
}

#[derive(Clone, Copy)]
enum Operator {
    Equals,
    Orders(&'static [Ordering]),
    Contains,
    Matches,
}

impl<'a> Parser<'a> {
    fn alternatives(&mut self) -> Result<Formula, String> {
        let mut parts = vec![self.conjunction()?];
        while self.take_joint("or", "||") {
            parts.push(self.conjunction()?);
        }
        Ok(Formula::Or(parts))
    }

    fn conjunction(&mut self) -> Result<Formula, String> {
        let mut parts = vec![self.term()?];
        while self.take_joint("and", "&&") {
            parts.push(self.term()?);
        }
        Ok(Formula::And(parts))
    }

    fn term(&mut self) -> Result<Formula, String> {
        self.skip_spaces();
        if !self.take("(") {
            let condition = self.condition()?;
            self.all.push(condition);
            return Ok(Formula::One(self.all.len() - 1));
        }

        if self.depth == DEPTH_MAX {
            return Err(format!("the conditions have more than {DEPTH_MAX} levels of parentheses"));
        }
        self.depth += 1;
        let formula = self.alternatives()?;
        self.depth -= 1;
        if self.take(")") { Ok(formula) } else { Err(self.expected("'and', 'or' or ')'")) }
    }

    fn condition(&mut self) -> Result<Condition, String> {
        let start = self.rest;
        let path = self.path().ok_or_else(|| self.expected("a field"))?;
        let field = start[..start.len() - self.rest.len()].to_owned();

        self.skip_spaces();
        let Some((token, operator)) = OPERATORS.into_iter().find(|(token, _)| self.take(token)) else {
            return Err(self.expected("==, !=, <, <=, >, >=, =~, !~ or contains"));
        };
        self.skip_spaces();
        let operand = self.rest;
        let test = self.test(operator)?;
        let written = &operand[..operand.len() - self.rest.len()];
        let doubt = advice(&test, written).map(|advice| format!("{written} in the field {field}; {advice}"));
        Ok(Condition { field, path, test, is_negated: token.starts_with('!'), doubt })
    }

    fn path(&mut self) -> Option<Vec<Step>> {
        // JSONPath and jq begin with these.
        let _ = self.take("$.") || self.take(".");
        let mut path = Vec::new();
        loop {
            if self.take("[") {
                let name = self.quoted().map(Step::Name);
                path.push(name.or_else(|| self.word("]")?.parse().ok().map(Step::Index))?);
                self.take("]").then_some(())?;
            } else if path.is_empty() || self.take(".") {
                path.push(Step::Name(self.quoted().or_else(|| self.word(".[]=!<>\"'").map(str::to_owned))?));
            } else {
                return Some(path);
            }
        }
    }

    fn test(&mut self, operator: Operator) -> Result<Test, String> {
        let orders: &[Ordering] = match operator {
            Operator::Equals => &[Equal],
            Operator::Orders(orders) => orders,
            Operator::Contains => return self.text().map(Test::Contains).ok_or_else(|| self.expected("a value")),
            Operator::Matches => return self.pattern(),
        };

        let (start, is_equality) = (self.rest, matches!(operator, Operator::Equals));
        let text = self.text().ok_or_else(|| self.expected("a value"))?;
        if let Some(time) = time_in(&text) {
            return Ok(if text.len() <= DATE_BYTES { Test::Date(time, orders) } else { Test::Time(time, orders) });
        }
        if start.starts_with(QUOTES) {
            return Ok(Test::Text(text, orders));
        }

        if !is_equality && is_shaped_as_time(&text) {
            return Err(format!("{text:.40} is not a valid time; correct it, or quote it to compare strings"));
        }

        // Postal codes and phone numbers are equal only as text.
        let is_code = is_equality && matches!(text.as_bytes(), [b'+', ..] | [b'0', b'0'..=b'9', ..]);
        if let Some(number) = Decimal::parse(&text).filter(|_| !is_code) {
            return Ok(Test::Number(number.into_owned(), orders));
        }
        // Most strings would pass `a>1&b<2`, so no warning would follow.
        let is_ordered_text = !text.contains(['=', '<', '>', '&', '|']);
        match text.as_str() {
            "null" if is_equality => Ok(Test::IsNull),
            "true" | "false" if is_equality => Ok(Test::IsBoolean(text == "true")),
            other if is_equality || (is_ordered_text && !["null", "true", "false"].contains(&other)) => {
                Ok(Test::Text(text, orders))
            }
            _ => {
                self.rest = start;
                Err(self.expected("a number, a time or a string"))
            }
        }
    }

    /// Backslashes belong to the regular expression, also in double quotes.
    fn pattern(&mut self) -> Result<Test, String> {
        if self.all.iter().filter(|one| matches!(one.test, Test::Matches(_))).count() == PATTERNS_MAX {
            return Err(format!("the conditions have more than {PATTERNS_MAX} regular expressions; join some with |"));
        }
        let text = match self.rest.chars().next() {
            Some('"') => self.double_quoted_pattern(),
            Some('\'') => self.quoted(),
            _ => self.bare_operand().map(str::to_owned),
        };
        Ok(Test::Matches(text.ok_or_else(|| self.expected("a regular expression"))?.parse()?))
    }

    fn double_quoted_pattern(&mut self) -> Option<String> {
        let (inside, mut is_escaped) = (self.rest.strip_prefix('"')?, false);
        let length = inside.bytes().position(|byte| {
            let is_end = byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            is_end
        })?;
        self.rest = &inside[length + 1..];
        Some(inside[..length].to_owned())
    }

    /// A word needs no quotes.
    fn text(&mut self) -> Option<String> {
        if self.rest.starts_with(['"', '\'', '[', '{', '=', '<', '>', '~']) {
            return self.quoted();
        }
        self.bare_operand().map(str::to_owned)
    }

    /// Up to white space, `&&`, `||`, or a parenthesis that closes a group; not empty.
    fn bare_operand(&mut self) -> Option<&'a str> {
        let (is_in_group, mut open_count) = (self.depth > 0, 0);
        self.take_until(|character, rest| {
            open_count += i32::from(character == '(') - i32::from(character == ')');
            let is_joint = rest.starts_with("&&") || rest.starts_with("||");
            character.is_whitespace() || is_joint || (is_in_group && open_count < 0)
        })
    }

    /// A JSON string, or text in single quotes.
    fn quoted(&mut self) -> Option<String> {
        if let Some((text, rest)) = self.rest.strip_prefix('\'').and_then(|rest| rest.split_once('\'')) {
            self.rest = rest;
            return Some(text.to_owned());
        }
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let text = strings.next()?.ok()?;
        self.rest = &self.rest[strings.byte_offset()..];
        Some(text)
    }

    /// Up to white space or one of `ends`; not empty.
    fn word(&mut self, ends: &str) -> Option<&'a str> {
        self.take_until(|character, _| character.is_whitespace() || ends.contains(character))
    }

    /// `is_end` gets each character, and the text that begins with it.
    fn take_until(&mut self, mut is_end: impl FnMut(char, &str) -> bool) -> Option<&'a str> {
        let end = self.rest.char_indices().find(|(at, character)| is_end(*character, &self.rest[*at..]));
        let (word, rest) = self.rest.split_at(end.map_or(self.rest.len(), |(at, _)| at));
        self.rest = rest;
        Some(word).filter(|word| !word.is_empty())
    }

    /// Takes `symbol`, or `word` unless it only begins a longer one.
    fn take_joint(&mut self, word: &str, symbol: &str) -> bool {
        self.skip_spaces();
        let after = self.rest.get(word.len()..).and_then(|rest| rest.chars().next());
        self.take(symbol) || (after.is_none_or(|next| next.is_whitespace() || next == '(') && self.take(word))
    }

    /// Ignores case.
    fn take(&mut self, token: &str) -> bool {
        let found = self.rest.split_at_checked(token.len()).filter(|(head, _)| head.eq_ignore_ascii_case(token));
        found.inspect(|(_, rest)| self.rest = rest).is_some()
    }

    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start();
    }

    fn expected(&self, what: &str) -> String {
        let place = if self.rest.is_empty() { "the end".to_owned() } else { format!("'{:.40}'", self.rest) };
        format!("expected {what} at {place}; write conditions such as: customer.id == 42 and status != \"paid\"")
    }
}

/// A date with nothing or a time after it, whatever the values of their parts.
fn is_shaped_as_time(text: &str) -> bool {
    let shape = text.replace(|character: char| character.is_ascii_digit(), "0").to_ascii_uppercase();
    shape == "0000-00-00" || shape.starts_with("0000-00-00T00:")
}

/// For an operand that has another meaning in other languages, as in `a==1&b==2`, `a==x,y`, `a==x*` or `a!=NULL`.
fn advice(test: &Test, written: &str) -> Option<&'static str> {
    let is_bare = !written.starts_with(QUOTES);
    let is_plain = written.chars().all(|character| character.is_alphanumeric() || "-_.:/@+#".contains(character));
    let is_literal = ["null", "true", "false"].iter().any(|literal| written.eq_ignore_ascii_case(literal));
    Some(match test {
        Test::Text(..) if is_literal => "write null, true and false in lower case",
        Test::Text(..) | Test::Contains(_) if is_bare && !is_plain => {
            "join conditions with 'and' or 'or', and use =~ for a regular expression"
        }
        Test::Text(text, _) | Test::Contains(text) if written.starts_with('"') && text.contains(char::is_control) => {
            "a backslash starts an escape in double quotes, but not in single quotes"
        }
        Test::Matches(_) if is_bare && written.contains(['=', '<', '>']) => "join conditions with 'and' or 'or'",
        Test::Date(_, [Equal]) => "a date is its midnight, so select a day of times with >= and <",
        Test::IsNull | Test::IsBoolean(_) | Test::Number(..) | Test::Time(..) | Test::Date(..) => return None,
        Test::Text(..) | Test::Contains(_) | Test::Matches(_) => return None,
    })
}

const QUOTES: [char; 2] = ['"', '\''];
/// An operator precedes its prefixes.
const OPERATORS: [(&str, Operator); 10] = [
    ("==", Operator::Equals),
    ("!=", Operator::Equals),
    ("=~", Operator::Matches),
    ("!~", Operator::Matches),
    ("<=", Operator::Orders(&[Less, Equal])),
    (">=", Operator::Orders(&[Greater, Equal])),
    ("=", Operator::Equals),
    ("<", Operator::Orders(&[Less])),
    (">", Operator::Orders(&[Greater])),
    ("contains", Operator::Contains),
];
const TEXT_BYTES_MAX: usize = 1_024;
const DEPTH_MAX: usize = 32;
/// Each may take megabytes of a node's memory.
const PATTERNS_MAX: usize = 8;
