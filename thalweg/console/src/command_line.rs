//! The command that does the same as a call. It is shown to the user and never run.

use std::fmt::Display;

use serde::Serialize;
use serde_json::{Value, json};
use thalweg_admin::Notes;
use thalweg_admin::commands::Commands;
use thalweg_admin::topic::losses::{LossView, descriptions};
use thalweg_common::text::shell_word;

use super::call::Reply;

/// A command line in which no value can be mistaken for a flag.
pub(crate) struct CommandLine {
    verb: &'static str,
    /// All operands, quoted for a shell.
    operand: Option<String>,
    /// An operand looks like a flag, so they follow `--`.
    is_operand_last: bool,
    /// Quoted for a shell, each word after a space.
    options: String,
    /// What precedes the command in a pipeline; may be empty.
    pipe: String,
}

impl CommandLine {
    /// `verb` is a route's path, such as `topic/list`. In `connection`, the value of a switch is empty.
    pub(crate) fn new(verb: &'static str, operand: Option<&str>, connection: &[(&str, String)]) -> CommandLine {
        let mut line = CommandLine {
            verb,
            operand: operand.map(shell_word),
            options: String::new(),
            pipe: String::new(),
            is_operand_last: operand.is_some_and(|text| text.starts_with('-')),
        };
        for (flag, value) in connection {
            if value.is_empty() { line.switch(flag, true) } else { line.option(flag, Some(value)) }
        }
        line
    }

    /// Adds an operand after those that the line has.
    pub(crate) fn operand(&mut self, text: &str) {
        let before = self.operand.take().map(|words| words + " ").unwrap_or_default();
        self.operand = Some(before + &shell_word(text));
        self.is_operand_last |= text.starts_with('-');
    }

    /// Formats other commands with the options of this one.
    pub(crate) fn into_commands(self) -> Commands {
        Commands::new(self.options)
    }

    /// Repeats the flag for each value.
    pub(crate) fn option(&mut self, flag: &str, values: impl IntoIterator<Item = impl Display>) {
        for value in values.into_iter().map(|value| value.to_string()) {
            self.options += &match value.starts_with('-') {
                true => format!(" {}", shell_word(&format!("{flag}={value}"))),
                false => format!(" {flag} {}", shell_word(&value)),
            };
        }
    }

    pub(crate) fn switch(&mut self, flag: &str, is_set: bool) {
        if is_set {
            self.options += &format!(" {flag}");
        }
    }

    /// Gives the command this text as its standard input.
    pub(crate) fn input(&mut self, text: &str) {
        self.pipe = format!("printf %s {} | ", shell_word(text));
    }

    /// Quoted for a shell.
    pub(crate) fn text(&self) -> String {
        let (pipe, verb, options) = (&self.pipe, self.verb.replace('/', " "), &self.options);
        match &self.operand {
            Some(operand) if self.is_operand_last => format!("{pipe}thalweg {verb}{options} -- {operand}"),
            Some(operand) => format!("{pipe}thalweg {verb} {operand}{options}"),
            None => format!("{pipe}thalweg {verb}{options}"),
        }
    }

    pub(crate) fn reply(&self, data: Value, notes: Notes) -> Reply {
        Reply { data, command: Some(self.text()), notes }
    }

    pub(crate) fn reply_list(&self, reports: impl Iterator<Item = impl Serialize>, notes: Notes) -> Reply {
        self.reply(reports.map(|report| json!(report)).collect(), notes)
    }

    /// The reply to the dry run of a change that may delete records.
    pub(crate) fn reply_losses(&self, losses: &[LossView], notes: Notes) -> Reply {
        self.reply_list(losses.iter(), [descriptions(losses), notes].concat())
    }

    /// The reply to a dry run that only checks the parameters.
    pub(crate) fn reply_empty(&self) -> Reply {
        self.reply(Value::Null, Notes::new())
    }
}
