//! Lists of regular expressions on the command line.

use clap::Args;
use thalweg_admin::failure::Failure;

use crate::shared::patterns::matcher;

/// The topics of a link that a verb applies to.
#[derive(Debug, Args)]
pub(super) struct TopicChoice {
    /// Only topics whose whole name matches one of these regular expressions [default: all]
    #[arg(long, alias = "topic", value_name = "PATTERNS", num_args = 1..)]
    topics: Vec<String>,
}

impl TopicChoice {
    pub(super) fn is_all(&self) -> bool {
        self.topics.is_empty()
    }

    pub(super) fn matcher(&self) -> Result<impl Fn(&str) -> bool + use<>, Failure> {
        matcher(&if self.topics.is_empty() { vec![".*".to_owned()] } else { split(&self.topics) })
    }
}

/// Splits at commas that are outside brackets and not escaped, and drops empty patterns.
pub(super) fn split(lists: &[String]) -> Vec<String> {
    let mut patterns = Vec::new();
    for list in lists {
        let (mut depth, mut is_escaped) = (0_u32, false);
        let is_separator = |character| {
            let is_plain = !std::mem::take(&mut is_escaped);
            match character {
                '\\' if is_plain => is_escaped = true,
                '(' | '[' | '{' if is_plain => depth += 1,
                ')' | ']' | '}' if is_plain => depth = depth.saturating_sub(1),
                _ => {}
            }
            character == ',' && is_plain && depth == 0
        };
        patterns
            .extend(list.split(is_separator).map(str::trim).filter(|pattern| !pattern.is_empty()).map(str::to_owned));
    }
    patterns
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_inside_a_pattern_does_not_split_it() {
        let lists = [r"a{1,2}, b\,c,[,]", "", "d"].map(str::to_owned);
        assert_eq!(split(&lists), ["a{1,2}", r"b\,c", "[,]", "d"]);
    }
}
