//! The examples in `--help` and in the man pages.
//!
//! `examples.txt` has a paragraph for each command: its words in brackets, then lines for a shell. The names are those of
//! `thalweg dev --demo`.

use std::sync::LazyLock;

use clap::Command;

pub(crate) fn with_examples(grammar: Command) -> Command {
    attach(grammar, "thalweg")
}

fn attach(command: Command, path: &str) -> Command {
    if command.is_hide_set() {
        return command;
    }
    let remarks = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    let style = *command.get_styles().get_header();
    let text = format!("{remarks}{style}Examples:{style:#}\n  {}", examples(path).replace('\n', "\n  "));
    command.after_help(text).mut_subcommands(|verb| {
        let path = format!("{path} {}", verb.get_name());
        attach(verb, &path)
    })
}

/// The lines for a command such as `thalweg topic list`. A noun without its own has the first example of its first verbs.
pub(crate) fn examples(path: &str) -> String {
    if let Some((_, lines)) = TABLE.iter().find(|(command, _)| *command == path) {
        return (*lines).to_owned();
    }
    let start = format!("{path} ");
    let verbs = TABLE.iter().filter(|(command, _)| command.starts_with(&start));
    let firsts = verbs.filter_map(|(_, lines)| lines.lines().find(|line| !line.starts_with('#')));
    firsts.take(VERBS_SHOWN_MAX).collect::<Vec<_>>().join("\n")
}

static TABLE: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
    let paragraphs = include_str!("examples.txt").split("\n\n");
    paragraphs.filter_map(|paragraph| paragraph.trim().strip_prefix('[')?.split_once("]\n")).collect()
});

const VERBS_SHOWN_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::Arguments;

    /// Goal: no example has a wrong flag or value. The tests of the binary check that every command shows some.
    #[test]
    fn each_example_parses() {
        let mut grammar = Arguments::command();
        for (path, lines) in TABLE.iter() {
            assert!(lines.contains(path), "{path} has examples of another command");
            for line in lines.lines().filter(|line| !line.starts_with('#')) {
                let words = shlex::split(line).unwrap();
                let call = words.split(|word| word == "|" || word == ">").find(|call| call[0] == "thalweg").unwrap();
                // The parser reads a client.properties file at once.
                let call =
                    call.iter().map(|word| if word.ends_with(".properties") { "/dev/null" } else { word.as_str() });
                if let Err(error) = grammar.try_get_matches_from_mut(call) {
                    panic!("{line}: {error}");
                }
            }
        }
    }
}
