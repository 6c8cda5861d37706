//! `ssl.principal.mapping.rules`: from a certificate's subject to a user name (KIP-371).

use std::str::FromStr;

use regex::{Captures, Regex};

/// A comma-separated list of `RULE:pattern/replacement/[L|U]` and `DEFAULT`. The first rule that matches decides.
#[derive(Clone, Debug)]
pub struct PrincipalRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace { pattern: Regex, replacement: Vec<Piece>, convert_case: fn(&str) -> String },
}

#[derive(Clone, Copy, Debug)]
enum Piece {
    Literal(char),
    Group(usize),
}

impl PrincipalRules {
    /// `None` if no rule matches the whole subject, or a rule leaves nothing of it. As in Kafka, an empty subject
    /// may be an empty name.
    pub fn user(&self, subject: &str) -> Option<String> {
        let apply = |rule: &Rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace { pattern, replacement, convert_case } => {
                Some(convert_case(&expand(replacement, &pattern.captures(subject)?)))
            }
        };
        self.0.iter().find_map(apply).filter(|user| !user.is_empty() || subject.is_empty())
    }
}

impl FromStr for PrincipalRules {
    type Err = String;

    fn from_str(mut text: &str) -> Result<PrincipalRules, String> {
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if text.is_empty() && !rules.is_empty() {
                return Ok(PrincipalRules(rules));
            }
            let rule = take_rule(&mut text).map_err(|cause| format!("rule {}: {cause}", rules.len() + 1))?;
            rules.push(rule);
        }
    }
}

fn take_rule(text: &mut &str) -> Result<Rule, String> {
    let Some(rest) = text.strip_prefix("RULE:") else {
        return if take_word(text) == "DEFAULT" { Ok(Rule::Default) } else { Err(SYNTAX.to_owned()) };
    };
    let (pattern, rest) = split_at_slash(rest).ok_or(SYNTAX)?;
    let (replacement, rest) = split_at_slash(rest).ok_or(SYNTAX)?;
    *text = rest;
    let convert_case: fn(&str) -> String = match take_word(text) {
        "" => str::to_owned,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return Err(SYNTAX.to_owned()),
    };
    // Compiled alone first, because an unbalanced `a)|(b` would escape the anchors.
    let anchored = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
    let pattern = anchored.map_err(|error| error.to_string())?;
    Ok(Rule::Replace { replacement: pieces(replacement, pattern.captures_len())?, pattern, convert_case })
}

fn take_word<'a>(text: &mut &'a str) -> &'a str {
    let (word, rest) = text.split_once(',').unwrap_or((*text, ""));
    *text = rest;
    word.trim()
}

/// Splits at the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|c: char| {
        let is_end = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })
}

/// Java's syntax: `$` takes as many digits as still name a group, and a backslash quotes the next character.
fn pieces(replacement: &str, group_count: usize) -> Result<Vec<Piece>, String> {
    let mut chars = replacement.chars().peekable();
    let mut pieces = Vec::new();
    while let Some(c) = chars.next() {
        pieces.push(match c {
            '\\' => Piece::Literal(chars.next().ok_or(SYNTAX)?),
            '$' => {
                let mut group: Option<usize> = None;
                while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10)) {
                    let longer = group.unwrap_or(0) * 10 + digit as usize;
                    if longer >= group_count {
                        break;
                    }
                    group = Some(longer);
                    chars.next();
                }
                Piece::Group(group.ok_or("$ must be followed by the number of a group in the pattern")?)
            }
            _ => Piece::Literal(c),
        });
    }
    Ok(pieces)
}

fn expand(replacement: &[Piece], groups: &Captures<'_>) -> String {
    let mut name = String::new();
    for piece in replacement {
        match *piece {
            Piece::Literal(c) => name.push(c),
            Piece::Group(number) => name.push_str(groups.get(number).map_or("", |group| group.as_str())),
        }
    }
    name
}

const SYNTAX: &str = "expected DEFAULT, or RULE:pattern/replacement/ with an optional L or U";

#[cfg(test)]
mod tests {
    use super::*;

    fn user(rules: &str, subject: &str) -> Option<String> {
        rules.parse::<PrincipalRules>().unwrap().user(subject)
    }

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_decides() {
        let rules = r"RULE:CN=(\w+),OU=apps/$1_app/L, RULE:^CN=(.*)\/(.*)$/$2\/$10/U ,DEFAULT";
        assert_eq!(user(rules, "CN=Orders,OU=apps").unwrap(), "orders_app");
        assert_eq!(user(rules, "CN=a/b").unwrap(), "B/A0");
        assert_eq!(user(rules, "CN=Orders,OU=apps2").unwrap(), "CN=Orders,OU=apps2");
    }

    #[test]
    fn no_match_and_an_empty_name_give_no_user() {
        assert_eq!(user("RULE:CN=a|CN=b/x/", "CN=ab"), None);
        assert_eq!(user("RULE:CN=(a*)b/$1/,DEFAULT", "CN=b"), None);
    }

    #[test]
    fn malformed_rules_are_refused() {
        for rules in ["", "default", "RULE:a/b", "RULE:a/b/X", "RULE:a)|(b/c/", "RULE:(a)/$2/", "DEFAULT x"] {
            assert!(rules.parse::<PrincipalRules>().is_err(), "{rules}");
        }
    }
}
