//! What `-` means for each argument that names a path.

use std::path::Path;

use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command, Error};
use thalweg_common::file_argument::is_dash;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// Read through `common::file_argument` or `common::text_file`.
    Input,
    /// Written with `file_argument::write_to_stdout` if it is `-`.
    Output,
    Directory,
    /// Only the path is stored, for later commands.
    Saved,
}

/// The command (empty for any), the argument's id and its role. The first match counts.
const PATHS: &[(&str, &str, Role)] = &[
    ("profile create", "tls_ca", Role::Saved),
    ("profile create", "tls_cert", Role::Saved),
    ("profile create", "tls_key", Role::Saved),
    ("profile create", "sasl_password_file", Role::Saved),
    ("profile create", "oauth_token_file", Role::Saved),
    ("profile create", "admin_dir", Role::Directory),
    ("", "tls_ca", Role::Input),
    ("", "tls_cert", Role::Input),
    ("", "tls_key", Role::Input),
    ("", "sasl_password_file", Role::Input),
    ("", "oauth_token_file", Role::Input),
    ("", "command_config", Role::Input),
    ("", "source_config", Role::Input),
    ("", "password_file", Role::Input),
    ("", "schema_registry_password_file", Role::Input),
    ("", "schema_registry_ca", Role::Input),
    ("", "console_ca", Role::Input),
    ("", "console_schema_registry_password_file", Role::Input),
    ("", "console_schema_registry_ca", Role::Input),
    ("", "data_dir", Role::Directory),
    ("", "identity_dir", Role::Directory),
    ("", "dir", Role::Directory),
    ("start", "config", Role::Input),
    ("start", "token_file", Role::Input),
    ("dev", "bucket", Role::Directory),
    ("man", "directory", Role::Directory),
    ("broker drain", "log_dir", Role::Directory),
    ("broker undrain", "log_dir", Role::Directory),
    ("security issue", "out", Role::Directory),
    ("cluster backup", "file", Role::Output),
    ("cluster restore", "file", Role::Input),
    ("cluster restore", "config", Role::Input),
    ("cluster token create", "out", Role::Output),
    ("coordinator recover", "config", Role::Input),
    ("debug bundle", "file", Role::Output),
    ("definitions plan", "paths", Role::Input),
    ("definitions apply", "paths", Role::Input),
    ("group seek", "to_file", Role::Input),
    ("link reverse", "set_aside", Role::Directory),
    ("log dump", "paths", Role::Input),
    ("log verify", "paths", Role::Input),
    ("pod secrets", "from", Role::Directory),
    ("pod secrets", "to", Role::Directory),
    ("pod secrets", "config", Role::Input),
    ("pod secrets", "token_file", Role::Input),
    ("rebalance plan", "out", Role::Output),
    ("rebalance apply", "file", Role::Input),
    ("schema register", "file", Role::Input),
    ("schema check", "file", Role::Input),
    ("schema import", "from_password_file", Role::Input),
    ("schema import", "from_ca", Role::Input),
    ("schema import", "from_config", Role::Input),
    ("topic produce", "file", Role::Input),
    ("topic produce", "from_export", Role::Input),
];

/// Refuses `-` where it has no meaning, and for more than one input.
pub(crate) fn check(mut command: &Command, mut matches: &ArgMatches) -> Result<(), Error> {
    let mut words = Vec::new();
    while let Some((name, inner)) = matches.subcommand()
        && let Some(verb) = command.find_subcommand(name)
    {
        (command, matches) = (verb, inner);
        words.push(name);
    }
    let words = words.join(" ");
    let refuse = |message: String| Err(Error::raw(ErrorKind::InvalidValue, message + "\n"));
    let mut input = None;
    for arg in command.get_arguments() {
        let Some(role) = role(&words, arg) else { continue };
        let values = matches.get_raw(arg.get_id().as_str()).into_iter().flatten();
        for _ in values.filter(|value| is_dash(Path::new(value))) {
            let name = name(arg);
            match role {
                Role::Output => {}
                Role::Directory => {
                    return refuse(format!(
                        "{name} is a directory, so it cannot be -; for one of that name, write ./-"
                    ));
                }
                Role::Saved => return refuse(format!("a profile stores the path of {name}, so it must name a file")),
                Role::Input => {
                    if let Some(first) = input.replace(name.clone()) {
                        return refuse(format!(
                            "{first} and {name} cannot both be standard input; name a file for one"
                        ));
                    }
                }
            }
        }
    }
    Ok(())
}

fn role(words: &str, arg: &Arg) -> Option<Role> {
    let row = PATHS.iter().find(|(command, id, _)| arg.get_id() == id && (command.is_empty() || *command == words));
    row.map(|(_, _, role)| *role)
}

fn name(arg: &Arg) -> String {
    match (arg.get_long(), arg.get_value_names()) {
        (Some(long), _) => format!("--{long}"),
        (None, Some([first, ..])) => first.to_string(),
        (None, _) => arg.get_id().as_str().to_uppercase(),
    }
}

#[cfg(test)]
mod tests {
    use std::any::TypeId;
    use std::path::PathBuf;

    use clap::CommandFactory;

    use super::*;
    use crate::Arguments;

    #[test]
    fn every_argument_that_names_a_path_has_a_role() {
        let grammar = Arguments::command();
        let mut left: Vec<_> = grammar.get_subcommands().map(|noun| (noun.get_name().to_owned(), noun)).collect();
        let mut unused = PATHS.to_vec();
        let mut missing = Vec::new();
        while let Some((words, command)) = left.pop() {
            left.extend(command.get_subcommands().map(|verb| (format!("{words} {}", verb.get_name()), verb)));
            for arg in command.get_arguments() {
                let mut names = arg.get_value_names().unwrap_or_default().iter();
                let is_path = arg.get_value_parser().type_id() == TypeId::of::<PathBuf>()
                    || names.any(|name| ["FILE", "PATH", "DIR"].contains(&name.as_str()));
                if is_path != role(&words, arg).is_some() {
                    missing.push(format!("{words}: {}", arg.get_id()));
                }
                unused.retain(|(command, id, _)| arg.get_id() != id || !(command.is_empty() || *command == words));
            }
        }
        assert!(missing.is_empty(), "handle - in these arguments, then list them in PATHS: {missing:?}");
        assert_eq!(unused, []);
    }

    #[test]
    fn a_dash_is_refused_where_it_cannot_work() {
        for (line, expected) in [
            ("cluster backup - --sasl-password-file -", ""),
            ("export t -g g --dir ./-", ""),
            ("export t -g g --dir -", "--dir is a directory"),
            ("profile create p -b a:1 --tls-ca -", "stores the path of --tls-ca"),
            ("rebalance apply - --tls-ca -", "FILE and --tls-ca cannot both"),
            ("log dump - a -", "PATH and PATH cannot both"),
        ] {
            let grammar = Arguments::command();
            let matches = grammar.clone().get_matches_from(["thalweg"].into_iter().chain(line.split(' ')));
            let error = check(&grammar, &matches).err().map(|error| error.to_string()).unwrap_or_default();
            assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{line}: {error}");
        }
    }
}
