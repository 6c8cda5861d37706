//! Rules for all flags and environment variables.

use std::any::TypeId;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::builder::{OsStr, PathBufValueParser, Resettable, TypedValueParser};
use clap::{Arg, Command};
use thalweg_common::redact::is_secret_name;
use thalweg_common::redact::messages::has_secret;
use thalweg_common::values;
use thalweg_node::config;
use thalweg_node::config::environment::{is_service_link, variables};

/// Treats empty variables as unset, keeps secrets in variables out of the help, and reads every path and listen address
/// with [`values`].
pub(crate) fn prepare(command: Command) -> Command {
    let is_empty = |name: &std::ffi::OsStr| std::env::var(name).is_ok_and(|value| value.trim().is_empty());
    with_shared_parsers(forget(command, &is_empty))
}

/// A warning about variables that look like node settings and that `verb` does not read.
pub(crate) fn unread_variables(grammar: &Command, verb: &str) -> Option<String> {
    let (command, variables) = (grammar.find_subcommand(verb)?, variables());
    let reads = |name: &str| command.get_arguments().any(|arg| arg.get_env().is_some_and(|known| known == name));
    let is_for_nodes = |name: &str| {
        name.strip_prefix("THALWEG_").is_some_and(|rest| !NOT_FOR_NODES.iter().any(|start| rest.starts_with(start)))
    };
    let unread =
        variables.iter().filter(|(name, value)| is_for_nodes(name) && !reads(name) && !is_service_link(name, value));
    let mut names: Vec<String> = unread.map(|(name, _)| name.clone()).collect();
    if !reads("THALWEG_KAFKA_ENV") {
        names.extend(config::Variables::of(&variables).names);
    }
    (!names.is_empty())
        .then(|| format!("ignoring {}; `thalweg {verb} --help` lists the variables that apply", names.join(", ")))
}

fn with_shared_parsers(command: Command) -> Command {
    let replace = |arg: Arg| match arg.get_value_parser().type_id() {
        kind if kind == TypeId::of::<PathBuf>() && is_secret_name(arg.get_id().as_str()) => {
            arg.hide_env_values(true).value_parser(PathBufValueParser::new().try_map(values::secret_path))
        }
        kind if kind == TypeId::of::<PathBuf>() => arg.value_parser(PathBufValueParser::new().try_map(values::path)),
        kind if kind == TypeId::of::<SocketAddr>() => arg.value_parser(values::socket_address),
        _ => arg,
    };
    command.mut_args(replace).mut_subcommands(with_shared_parsers)
}

fn forget(command: Command, is_empty: &impl Fn(&std::ffi::OsStr) -> bool) -> Command {
    let kept = |arg: Arg| match arg.get_env() {
        Some(name) if is_empty(name) => arg.env(Resettable::<OsStr>::Reset),
        Some(name) if std::env::var(name).is_ok_and(|value| has_secret(&value)) => arg.hide_env_values(true),
        Some(_) | None => arg,
    };
    command.mut_args(kept).mut_subcommands(|verb| forget(verb, is_empty))
}

/// Prefixes of the variables for client commands, the image and the build.
const NOT_FOR_NODES: [&str; 12] = [
    "BROKERS",
    "PROFILE",
    "CLIENT_RACK",
    "TLS",
    "SASL_",
    "OAUTH_",
    "SCHEMA_REGISTRY",
    "CATALOG_",
    "IDENTITY_DIR",
    "IMAGE_ROOT",
    "BIN",
    "CACHE",
];

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: what is set to nothing is neither a value nor an error, at any depth of the grammar. Method: a variable that every
    /// test has, once taken as it is and once as if it were set to nothing.
    #[test]
    fn a_variable_set_to_nothing_is_not_set() {
        let given = |is_empty: bool| {
            let verb = Command::new("verb").arg(Arg::new("number").long("number").env("PATH"));
            let grammar = forget(Command::new("x").subcommand(verb), &|name| is_empty && name == "PATH");
            let matches = grammar.try_get_matches_from(["x", "verb"]).unwrap();
            matches.subcommand().unwrap().1.contains_id("number")
        };
        assert!(given(false) && !given(true));
    }
}
