//! The environment variables of the nodes under test. They are kept in a file beside the nodes, so restarts find them.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// For every node whose data directory or configuration file is directly in `dir`.
pub fn store(dir: &Path, variables: &[(String, String)]) {
    if !variables.is_empty() {
        let lines: Vec<String> = variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
        fs::write(dir.join(FILE), lines.join("\n")).expect("the directory is writable");
    }
}

pub(crate) fn beside(path: &Path) -> Vec<(String, String)> {
    let text = fs::read_to_string(path.with_file_name(FILE)).unwrap_or_default();
    text.lines().filter_map(|line| line.split_once('=')).map(|(name, value)| (name.into(), value.into())).collect()
}

/// Also removes the developer's own cloud credentials.
pub(crate) fn apply<'a>(command: &'a mut Command, variables: &[(String, String)]) -> &'a mut Command {
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_of_a_cloud)) {
        command.env_remove(name);
    }
    command.envs(variables.iter().cloned())
}

pub(crate) fn is_of_a_cloud(name: &str) -> bool {
    ["AWS_", "AZURE_", "GOOGLE_"].iter().any(|prefix| name.starts_with(prefix))
}

const FILE: &str = "variables";
