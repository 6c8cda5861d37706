//! Checks the source tree's rules, such as the allowed dependencies and the absence of I/O in pure code.
//!
//! Prints each breach as `path:line: what` and exits 1 if there is any.

mod debug_output;
mod file_access;
mod layers;
mod rules;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};

struct Source {
    /// The path from the repository's root.
    name: String,
    text: String,
}

fn main() -> Result<ExitCode> {
    let root = PathBuf::from(std::env::args_os().nth(1).context("usage: thalweg-tidy REPOSITORY")?);
    let mut breaches = Vec::new();
    check_arrows(&root, &mut breaches)?;
    let mut sources = Vec::new();
    for (krate, _) in ARROWS {
        sources.extend(read_crate(&root, krate)?);
    }
    for Source { name, text } in &sources {
        check_file(name, text, &mut breaches);
        layers::check(name, text, &mut breaches);
        debug_output::check(name, text, &mut breaches);
        file_access::check(name, text, &mut breaches);
    }
    rules::check_invariants(&sources, &mut breaches);

    sources.extend(read_crate(&root, "tests/sim")?);
    rules::check_mutants(&sources, &mut breaches);

    for breach in &breaches {
        println!("{breach}");
    }
    Ok(if breaches.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Which of our crates each crate may depend on (docs/internals/architecture.md, "Crates"). A new arrow is a decision to record.
const ARROWS: &[(&str, &[&str])] = &[
    ("libs/model", &[]),
    ("libs/world", &["model"]),
    ("libs/wire", &["model"]),
    ("libs/inspect", &["model", "wire"]),
    ("proto", &["model"]),
    ("libs/security", &["world"]),
    ("libs/security/node-tls", &["security", "world"]),
    ("libs/storage", &["model", "wire", "inspect", "world"]),
    ("libs/bucket", &["model", "proto", "security", "wire"]),
    ("coordinator", &["model", "proto", "security", "node-tls", "world"]),
    ("coordinator/rocks", &["coordinator", "world"]),
    (
        "broker",
        &["model", "wire", "inspect", "proto", "security", "node-tls", "storage", "bucket", "client", "calls", "world"],
    ),
    ("client", &["model", "security", "wire", "inspect", "world"]),
    ("libs/calls", &["model", "wire", "inspect", "client", "world"]),
    ("libs/schema", &[]),
    ("libs/schema/registry", &["model", "proto", "schema", "security"]),
    ("libs/iceberg", &["bucket", "schema", "security"]),
    ("thalweg/common", &[LIBRARIES]),
    ("thalweg/admin", &[LIBRARIES, "common"]),
    ("thalweg/console", &[LIBRARIES, "common", "admin"]),
    ("thalweg/node", &[LIBRARIES, "common", "admin", "console"]),
    ("thalweg/cli", &[LIBRARIES, "common", "admin", "console", "node"]),
    ("thalweg", &["cli"]),
];

/// Stands for every crate outside `thalweg/`.
const LIBRARIES: &str = "*";

/// Folders of pure code: input is a value, time is an argument, output is effects.
const PURE: &[&str] = &[
    "libs/model/src/",
    "libs/wire/src/",
    "libs/inspect/src/",
    "libs/security/src/sasl/",
    "broker/src/machine/",
    "coordinator/src/registry/",
    "coordinator/src/assignor/",
    "coordinator/src/session/",
    "coordinator/src/assignor/",
];

/// What pure code must not name, and what to use instead.
const BANNED_IN_PURE: &[(&str, &str)] = &[
    ("Instant::now", "take the time as an argument"),
    ("SystemTime", "take the time as an argument"),
    ("thread_rng", "take a seed as an argument"),
    ("rand::rng", "take a seed as an argument"),
    ("rand::rngs", "take a seed as an argument"),
    ("HashMap", "BTreeMap: its order is the same everywhere"),
    ("HashSet", "BTreeSet: its order is the same everywhere"),
    ("std::fs", "I/O belongs to a shell"),
    ("std::net", "I/O belongs to a shell"),
    ("async fn", "machines are synchronous"),
    (".await", "machines are synchronous"),
];

/// Folders that return values and leave arguments and output to the command line.
const WITHOUT_TERMINAL: &[&str] = &["thalweg/admin/src/", "thalweg/common/src/", "thalweg/console/src/"];
/// The node reads files named `-` too, so their one reader lies below the command line.
const STANDARD_STREAMS: &str = "thalweg/common/src/file_argument.rs";
const TERMINAL_WORDS: &[&str] = &["clap::", "print!", "println!", "stdin", "stdout", "stderr"];
/// It escapes control characters for a terminal, so no other file of the command line opens an output stream.
const COMMAND_OUTPUT: &str = "thalweg/cli/src/shared/output.rs";

/// What only one place may name.
const CONFINED: &[(&str, &str)] = &[
    ("openraft::", "coordinator/"),
    ("rocksdb::", "coordinator/rocks/"),
    ("hyper_util::client", "libs/security/src/http/"),
    // Shells may read the monotonic clock for timeouts; the wall clock is a value that tests must be able to turn.
    ("SystemTime::now", "libs/world/"),
];

const LINES_MAX: usize = 700;

fn check_arrows(root: &Path, breaches: &mut Vec<String>) -> Result<()> {
    let allowed: BTreeMap<&str, &[&str]> = ARROWS.iter().copied().collect();
    for (krate, allowed) in &allowed {
        let manifest = fs::read_to_string(root.join(krate).join("Cargo.toml")).with_context(|| (*krate).to_owned())?;
        let mut section = "";
        for (number, line) in manifest.lines().enumerate() {
            if line.starts_with('[') {
                section = line.trim();
            }
            // Tests may compose what production code may not.
            if section != "[dependencies]" {
                continue;
            }
            let Some(rest) = line.strip_prefix("thalweg-") else { continue };
            let used = rest.split(['.', ' ', '=']).next().unwrap_or_default();
            let is_library = !root.join("thalweg").join(used).is_dir();
            if !(allowed.contains(&used) || (is_library && allowed.contains(&LIBRARIES))) {
                breaches.push(format!("{krate}/Cargo.toml:{}: {krate} may not depend on {used}", number + 1));
            }
        }
    }
    Ok(())
}

/// `name` is the path from the root. Looks at the lines before the file's tests.
fn check_file(name: &str, text: &str, breaches: &mut Vec<String>) {
    let mut code_lines = 0;
    for (number, line) in text.lines().enumerate() {
        if line.contains("FIXME") {
            breaches.push(format!("{name}:{}: FIXME does not reach main", number + 1));
        }
        if line.trim() == "#[cfg(test)]" || is_test(name) {
            break;
        }
        let line = line.trim_start();
        if line.is_empty() || line.starts_with("//") {
            continue;
        }
        code_lines += 1;
        if PURE.iter().any(|folder| name.starts_with(folder)) {
            for (word, instead) in BANNED_IN_PURE {
                if has_word(line, word) {
                    breaches.push(format!("{name}:{}: {word} in pure code: {instead}", number + 1));
                }
            }
        }
        if name != STANDARD_STREAMS && WITHOUT_TERMINAL.iter().any(|folder| name.starts_with(folder)) {
            for word in TERMINAL_WORDS.iter().filter(|word| line.contains(*word)) {
                breaches.push(format!("{name}:{}: {word} belongs to thalweg/cli", number + 1));
            }
        }
        if name.starts_with("thalweg/cli/src/") && name != COMMAND_OUTPUT && opens_output(line) {
            breaches.push(format!("{name}:{}: write through {COMMAND_OUTPUT}", number + 1));
        }
        for (word, home) in CONFINED {
            if line.contains(word) && !name.starts_with(home) {
                breaches.push(format!("{name}:{}: {word} is confined to {home}", number + 1));
            }
        }
    }
    if code_lines > LINES_MAX {
        breaches.push(format!("{name}: {code_lines} lines of code; what two things is it?"));
    }
}

fn opens_output(line: &str) -> bool {
    let mut uses = ["io::stdout()", "io::stderr()"].into_iter().flat_map(|stream| line.split(stream).skip(1));
    uses.any(|rest| !rest.starts_with(".is_terminal()") && !rest.starts_with(".as_fd()"))
}

/// Whether `line` has `word` other than as the start of a longer name.
fn has_word(line: &str, word: &str) -> bool {
    line.split(word).skip(1).any(|rest| !rest.starts_with(|next: char| next.is_ascii_lowercase() || next == '_'))
}

fn is_test(name: &str) -> bool {
    name.ends_with("tests.rs") || name.ends_with("_test.rs") || name.contains("/tests/")
}

fn read_crate(root: &Path, krate: &str) -> Result<Vec<Source>> {
    let mut files = Vec::new();
    rust_files(&root.join(krate).join("src"), &mut files)?;
    files.sort();

    let read = |path: &PathBuf| {
        let text = fs::read_to_string(path).with_context(|| path.display().to_string())?;
        let name = path.strip_prefix(root).unwrap_or(path).display().to_string();
        Ok(Source { name, text })
    };
    files.iter().map(read).collect()
}

fn rust_files(folder: &Path, found: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        if path.is_dir() {
            rust_files(&path, found)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn breaches(name: &str, text: &str) -> Vec<String> {
        let mut found = Vec::new();
        check_file(name, text, &mut found);
        found
    }

    #[test]
    fn pure_code_that_reads_a_clock_is_a_breach() {
        let found = breaches("broker/src/machine/isr.rs", "fn f() {\n    let t = SystemTime::now();\n}\n");
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].starts_with("broker/src/machine/isr.rs:2: SystemTime in pure code"));
    }

    #[test]
    fn a_field_that_begins_like_await_is_no_breach() {
        assert_eq!(breaches("libs/model/src/a.rs", "self.awaited_bytes\n"), [""; 0]);
        assert_eq!(breaches("libs/model/src/a.rs", "self.awaited().await\n").len(), 1);
    }

    #[test]
    fn comments_and_tests_may_name_what_is_banned() {
        assert_eq!(
            breaches("libs/model/src/a.rs", "// HashMap\n#[cfg(test)]\nuse std::collections::HashMap;\n"),
            [""; 0]
        );
    }

    #[test]
    fn only_the_command_line_parses_arguments_and_prints() {
        let text = "use clap::Args;\nfn f() { eprintln!(); std::io::stdout(); }\n";
        assert_eq!(breaches("thalweg/admin/src/txn.rs", text).len(), 3);
        assert_eq!(breaches("thalweg/cli/src/txn/list.rs", text).len(), 1);
        assert_eq!(breaches(COMMAND_OUTPUT, text), [""; 0]);
    }

    #[test]
    fn rocksdb_stays_in_its_leaf() {
        assert_eq!(breaches("coordinator/src/shell/log.rs", "use rocksdb::DB;\n").len(), 1);
        assert_eq!(breaches("coordinator/rocks/src/lib.rs", "use rocksdb::DB;\n"), [""; 0]);
    }

    #[test]
    fn an_arrow_that_is_not_listed_is_a_breach() {
        let root = tempfile::tempdir().unwrap();
        for (krate, _) in ARROWS {
            fs::create_dir_all(root.path().join(krate)).unwrap();
            fs::write(root.path().join(krate).join("Cargo.toml"), "[dependencies]\n").unwrap();
        }
        let manifest = "[dependencies]\nthalweg-storage.workspace = true\n[dev-dependencies]\nthalweg-client = \"1\"\n";
        fs::write(root.path().join("libs/wire/Cargo.toml"), manifest).unwrap();
        let manifest = "[dependencies]\nthalweg-broker.workspace = true\nthalweg-console.workspace = true\n";
        fs::write(root.path().join("thalweg/admin/Cargo.toml"), manifest).unwrap();
        let mut found = Vec::new();
        check_arrows(root.path(), &mut found).unwrap();
        let expected = [
            "libs/wire/Cargo.toml:2: libs/wire may not depend on storage",
            "thalweg/admin/Cargo.toml:3: thalweg/admin may not depend on console",
        ];
        assert_eq!(found, expected);
    }
}
