//! Accepts the spellings of rpk and Kafka's scripts that an alias of a flag cannot express.
//!
//! Only an argument that the parser has refused is rewritten, so a valid line never changes its meaning.

use std::ffi::OsString;
use std::ops::Range;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command, Error};

use super::usage::context;

/// Parses `words`, which start with the program's name.
///
/// # Errors
/// The parser's, with a tip if the line has a foreign spelling that is not accepted.
pub fn parse(mut grammar: Command, words: &[OsString]) -> Result<ArgMatches, Error> {
    let mut words = words.to_vec();
    // Each round removes one foreign spelling and adds none.
    loop {
        let error = match grammar.try_get_matches_from_mut(&words) {
            Ok(matches) => return super::files::check(&grammar, &matches).map(|()| matches),
            Err(error) => error,
        };
        let Some(next) = respell(&words, &error) else { return Err(with_tip(error, &words)) };
        words = next;
    }
}

/// The line with our spelling of the argument that `error` refuses.
fn respell(words: &[OsString], error: &Error) -> Option<Vec<OsString>> {
    match (error.kind(), context(error, ContextKind::InvalidArg)) {
        (ErrorKind::UnknownArgument, "-X") => {
            let (range, setting) = find_flag(words, "-X")?;
            let brokers = setting.strip_prefix("brokers=").or_else(|| setting.strip_prefix("bootstrap.servers="))?;
            // As in `brokers=a,tls.enabled=true`, which must not connect without TLS.
            if brokers.contains('=') {
                return None;
            }
            // rpk also takes -X before the verb.
            let mut rest = replace(words, range, &[]);
            let end = rest.iter().position(|word| word == "--").unwrap_or(rest.len());
            rest.insert(end, OsString::from(format!("--brokers={brokers}")));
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

fn with_tip(mut error: Error, words: &[OsString]) -> Error {
    let start = refused_start(&error, words);
    let tip = match (error.kind(), context(&error, ContextKind::InvalidArg)) {
        (ErrorKind::UnknownArgument, "-X") => {
            "-X takes only brokers=HOST:PORT; use the --tls and --sasl flags, or --command-config FILE"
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
            let Some(tip) = super::rpk::tip(words) else { return error };
            tip
        }
        _ if start.starts_with(':') || start.ends_with(":end") => {
            "give only the start with -o; -e stops at the current end, and -n N after N records"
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
