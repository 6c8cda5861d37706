//! Amends the errors of the argument parser.

use std::ffi::OsString;

use clap::Error;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use thalweg_common::redact::is_secret_name;
use thalweg_common::redact::messages::{password_in_address, presentable};
use thalweg_common::text::{may_hold_secret, printable, printable_lines};

/// Hides the argument that `error` quotes if it may be a secret. `words` is the command line, with the program's name.
pub(crate) fn without_secrets(mut error: Error, words: &[OsString]) -> Error {
    let argument = context(&error, ContextKind::InvalidArg);
    let is_near_secret = words.iter().skip(1).any(|word| word == "user")
        || words.iter().skip(1).any(|word| may_hold_secret(&word.to_string_lossy()));
    let quoted = match error.kind() {
        ErrorKind::ValueValidation if argument.contains("KEY=VALUE") => ContextKind::InvalidValue,
        // As in `--password-file PASSWORD` or `--password-stdin=PASSWORD`.
        ErrorKind::ValueValidation | ErrorKind::TooManyValues if is_secret_flag(argument) => ContextKind::InvalidValue,
        ErrorKind::UnknownArgument if follows_secret_flag(argument, words) => {
            // The tip would repeat it.
            error.remove(ContextKind::Suggested);
            ContextKind::InvalidArg
        }
        // As in `--set ssl.key.password VALUE` or `user create NAME PASSWORD`.
        ErrorKind::UnknownArgument if is_near_secret && !argument.starts_with('-') => ContextKind::InvalidArg,
        _ => return presentable_error(error),
    };
    error.insert(quoted, ContextValue::String("(hidden)".to_owned()));
    presentable_error(error)
}

fn is_secret_flag(flag: &str) -> bool {
    let name = flag.split(' ').next().unwrap_or_default();
    name.starts_with("--") && is_secret_name(name) && (name.ends_with("-file") || name.ends_with("-stdin"))
}

/// Whether `argument` begins the word in the place of a secret's file, which looks like a flag.
fn follows_secret_flag(argument: &str, words: &[OsString]) -> bool {
    words.windows(2).any(|pair| {
        let (flag, next) = (pair[0].to_string_lossy(), pair[1].to_string_lossy());
        is_secret_flag(&flag) && flag.ends_with("-file") && next.starts_with(argument)
    })
}

/// Hides passwords and escapes control characters. The cause from a value's parser can only be changed as text.
fn presentable_error(mut error: Error) -> Error {
    let text = error.to_string();
    let quoted = [ContextKind::InvalidValue, ContextKind::InvalidArg, ContextKind::InvalidSubcommand];
    // The text lacks a word's escape sequences, but clap would print them.
    for kind in quoted {
        let word = printable(context(&error, kind));
        if word != context(&error, kind) {
            error.insert(kind, ContextValue::String(word));
        }
    }
    let escaped = printable_lines(&error.to_string());

    // An address without a port is not recognized inside a message.
    let passwords = quoted.into_iter().filter_map(|kind| password_in_address(context(&error, kind)));
    let hidden =
        passwords.fold(presentable(&escaped), |text, password| text.replace(&format!(":{password}@"), ":(hidden)@"));
    if !error.use_stderr() || hidden == text {
        return error;
    }
    Error::raw(error.kind(), hidden.trim_start_matches("error: "))
}

/// One text of `error`, such as the flag that it is about; empty if it has none.
pub(crate) fn context(error: &Error, kind: ContextKind) -> &str {
    match error.get(kind) {
        Some(ContextValue::String(text)) => text.as_str(),
        _ => "",
    }
}
