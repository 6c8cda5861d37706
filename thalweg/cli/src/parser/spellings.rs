//! Accepts the spellings of rpk and Kafka's scripts that an alias of a flag cannot express.
//!
//! Only an argument that the parser has refused is rewritten, so a valid line never changes its meaning.

use std::ffi::OsString;
use std::ops::Range;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Args, Command, Error};

use super::usage::context;
use crate::shared::connection::Connection;

/// Parses `words`, which start with the program's name.
///
/// # Errors
/// The parser's, with a tip if the line has a foreign spelling that is not accepted.
pub(crate) fn parse(mut grammar: Command, words: &[OsString]) -> Result<ArgMatches, Error> {
    let mut words = words.to_vec();
    // Each round removes one foreign spelling and adds none.
    loop {
        let error = match grammar.try_get_matches_from_mut(&words) {
            Ok(matches) => return super::files::check(&grammar, &matches).map(|()| matches),
            Err(error) => error,
        };
        let next = respell(&words, &error).or_else(|| with_connection_after_verb(&grammar, &words, &error));
        let Some(next) = next else { return Err(with_tip(error, &grammar, &words)) };
        words = next;
    }
}

/// The line with our spelling of the argument that `error` refuses.
fn respell(words: &[OsString], error: &Error) -> Option<Vec<OsString>> {
    match (error.kind(), context(error, ContextKind::InvalidArg)) {
        (ErrorKind::UnknownArgument, "-X") => {
            let (range, setting) = find_flag(words, "-X")?;
            let (key, value) = setting.split_once('=')?;
            let (_, flag) = X_KEYS.iter().find(|(known, _)| *known == key)?;
            // As in `brokers=a,tls.enabled=true`, which must not connect without TLS.
            if value.contains('=') {
                return None;
            }
            // rpk also takes -X before the verb.
            let mut rest = replace(words, range, &[]);
            let end = rest.iter().position(|word| word == "--").unwrap_or(rest.len());
            rest.insert(end, OsString::from(format!("--{flag}={value}")));
            Some(rest)
        }
        (ErrorKind::UnknownArgument, "--topic") if starts_with(words, &["topic"]) => {
            let (range, name) = find_flag(words, "--topic").filter(|(_, name)| !name.starts_with('-'))?;
            Some(replace(words, range, &[name]))
        }
        (ErrorKind::ValueValidation, _) if refused_start(error, words) == ":end" => {
            let found = find_flag(words, "-o").or_else(|| find_flag(words, "--offset"));
            let (range, _) = found.filter(|(_, start)| *start == ":end")?;
            let has_exit = words.iter().any(|word| word == "-e" || word == "--exit");
            let ours: &[&str] = if has_exit { &["--offset=beginning"] } else { &["--offset=beginning", "--exit"] };
            Some(replace(words, range, ours))
        }
        _ => None,
    }
}

/// Moves connection flags behind the verb, as in `thalweg -b HOST topic list`.
fn with_connection_after_verb(grammar: &Command, words: &[OsString], error: &Error) -> Option<Vec<OsString>> {
    if error.kind() != ErrorKind::UnknownArgument {
        return None;
    }
    let connection = Connection::augment_args(Command::new("connection"));
    let (program, mut rest) = words.split_first()?;
    let (mut command, mut line, mut flags) = (grammar, vec![program.clone()], Vec::new());
    while let Some(word) = rest.first().filter(|_| command.has_subcommands()) {
        if let Some(next) = command.find_subcommand(word) {
            line.push(word.clone());
            (command, rest) = (next, &rest[1..]);
        } else if let Some(count) = connection.get_arguments().find_map(|arg| word_count(arg, word.to_str()?)) {
            flags.extend_from_slice(rest.get(..count)?);
            rest = &rest[count..];
        } else {
            // The parser then names the unknown word.
            line.extend_from_slice(std::mem::take(&mut rest));
        }
    }
    line.extend(flags);
    line.extend_from_slice(rest);
    (line != words).then_some(line)
}

/// How many words `arg` takes with its value, if it starts at `word`.
fn word_count(arg: &Arg, word: &str) -> Option<usize> {
    let has_value = match word.strip_prefix("--") {
        Some(long) => {
            let name = long.split('=').next()?;
            arg.get_long_and_visible_aliases()?.contains(&name).then_some(name != long)?
        }
        None => !word.strip_prefix('-')?.strip_prefix(arg.get_short()?)?.is_empty(),
    };
    Some(if has_value || !arg.get_action().takes_values() { 1 } else { 2 })
}

fn with_tip(mut error: Error, grammar: &Command, words: &[OsString]) -> Error {
    let start = refused_start(&error, words);
    let tip = match (error.kind(), context(&error, ContextKind::InvalidArg)) {
        (ErrorKind::UnknownArgument, "-X") => {
            "-X takes one of brokers, acks, compression.type, linger.ms, partitioner and group.id; use the --tls and \
             --sasl flags, or --command-config FILE"
        }
        (ErrorKind::UnknownArgument, "-f" | "--format") if starts_with(words, &["topic", "produce"]) => {
            "each line is a record: -K DELIMITER splits off its key, --json also reads headers, and --file names a file"
        }
        (ErrorKind::UnknownArgument, "--include" | "--whitelist") if starts_with(words, &["topic", "consume"]) => {
            "use --regex PATTERN"
        }
        (ErrorKind::UnknownArgument, "--add-config") if starts_with(words, &["quota", "set"]) => {
            "use --produce SIZE, --fetch SIZE or --request-time PERCENT"
        }
        (ErrorKind::UnknownArgument, "--password") if starts_with(words, &["user"]) => {
            "a password is never an argument; use --password-file FILE or --password-stdin"
        }
        (ErrorKind::UnknownArgument, "--password" | "--sasl-password") => {
            "log in with --sasl-user NAME, and --sasl-password-file FILE or the variable THALWEG_SASL_PASSWORD"
        }
        (ErrorKind::InvalidSubcommand, _) => {
            let Some(tip) = super::rpk::tip(words) else { return super::verbs::with_tip(error, grammar, words) };
            tip
        }
        _ if start.contains(':') || start.starts_with("e@") => {
            "give only the start with -o, and the end with --to; -e stops at the current end, and -n N after N records"
        }
        _ => return error,
    };
    error.remove(ContextKind::SuggestedArg);
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(tip)]));
    error
}

/// The value of `topic consume -o` if `error` is about it, else empty.
fn refused_start<'a>(error: &'a Error, words: &[OsString]) -> &'a str {
    let is_offset = context(error, ContextKind::InvalidArg).starts_with("--offset ");
    if is_offset && starts_with(words, &["topic", "consume"]) { context(error, ContextKind::InvalidValue) } else { "" }
}

fn starts_with(words: &[OsString], command: &[&str]) -> bool {
    words.iter().skip(1).take(command.len()).filter_map(|word| word.to_str()).eq(command.iter().copied())
}

/// The position and value of the first `-f VALUE`, `-fVALUE`, `--flag VALUE` or `--flag=VALUE`.
fn find_flag<'a>(words: &'a [OsString], flag: &str) -> Option<(Range<usize>, &'a str)> {
    words.iter().enumerate().skip(1).find_map(|(at, word)| match word.to_str()?.strip_prefix(flag)? {
        "" => Some((at..at + 2, words.get(at + 1)?.to_str()?)),
        rest if flag.starts_with("--") => Some((at..at + 1, rest.strip_prefix('=')?)),
        rest => Some((at..at + 1, rest.strip_prefix('=').unwrap_or(rest))),
    })
}

fn replace(words: &[OsString], range: Range<usize>, ours: &[&str]) -> Vec<OsString> {
    let mut line = words[..range.start].to_vec();
    line.extend(ours.iter().copied().map(OsString::from));
    line.extend_from_slice(&words[range.end..]);
    line
}

/// The keys of `-X`, and our flags for them.
const X_KEYS: [(&str, &str); 8] = [
    ("brokers", "brokers"),
    ("bootstrap.servers", "brokers"),
    ("acks", "acks"),
    ("compression.type", "compression"),
    ("compression.codec", "compression"),
    ("linger.ms", "linger"),
    ("partitioner", "partitioner"),
    ("group.id", "group"),
];
