//! Reads the commands out of a page of the manual, and runs them in a shell.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};
use std::{env, fs};

use crate::cli::Ran;
use crate::node::binary;
use crate::{tethered, until, until_value};

/// The nodes that a page's commands are for.
pub trait Deployment {
    /// Gives a command's shell its directory and variables.
    fn prepare(&self, shell: &mut Command);

    fn until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        until(what, || is_done(self));
    }
}

/// The text under one heading, up to the next heading of any rank.
pub struct Section {
    pub heading: String,
    pub prose: String,
    /// It has a block of shell commands or a numbered list.
    pub has_steps: bool,
    /// Every line of a code block that is not output, and every code span that starts with `thalweg `.
    pub commands: BTreeSet<String>,
    unused: RefCell<BTreeSet<String>>,
    values: BTreeMap<&'static str, String>,
}

impl Section {
    /// The sections of `page`, a path below `docs`, in their order.
    pub fn all(page: &str) -> Vec<Section> {
        let package = env::var("CARGO_MANIFEST_DIR").expect("cargo runs the test");
        let text = format!("\n{}", fs::read_to_string(format!("{package}/../docs/{page}")).unwrap());
        let sections = text.split("\n#").skip(1).map(|section| section.split_once('\n').unwrap());
        sections.map(|(heading, body)| Section::parse(heading.trim_start_matches(['#', ' ']), body)).collect()
    }

    pub fn of(page: &str, heading: &str) -> Section {
        let found = Section::all(page).into_iter().find(|section| section.heading == heading);
        found.unwrap_or_else(|| panic!("{page} has no section '{heading}'"))
    }

    fn parse(heading: &str, body: &str) -> Section {
        let prose: String = body.split("```").step_by(2).collect();
        let blocks = body.split("```").skip(1).step_by(2).filter(|block| !block.starts_with("text"));
        let lines = blocks.flat_map(|block| block.lines().skip(1));
        let lines = lines.map(|line| line.split(" # ").next().unwrap());
        let spans =
            prose.split('`').skip(1).step_by(2).filter(|span| span.split_whitespace().next() == Some("thalweg"));
        let commands = lines.chain(spans).map(|command| Vec::from_iter(command.split_whitespace()).join(" "));
        let commands: BTreeSet<String> = commands.filter(|command| !command.is_empty()).collect();
        let heading = heading.to_owned();
        let has_steps = body.contains("```sh") || body.contains("\n1. ");
        Section { heading, prose, has_steps, unused: RefCell::new(commands.clone()), commands, values: BTreeMap::new() }
    }

    /// Gives a word in capitals its value, or replaces the name in an example.
    pub fn set(&mut self, placeholder: &'static str, value: impl Into<String>) {
        self.values.insert(placeholder, value.into());
    }

    /// The shortest command that contains `words`, with its values. It counts as run.
    pub fn line(&self, words: &str) -> String {
        let command =
            self.commands.iter().filter(|command| command.contains(words)).min_by_key(|command| command.len());
        let command = command.unwrap_or_else(|| panic!("'{}' has no command with '{words}'", self.heading));
        self.unused.borrow_mut().remove(command);
        Vec::from_iter(command.split(' ').map(|word| self.filled(word))).join(" ")
    }

    /// Runs the [`Section::line`]. If it asks first, runs it again with `--yes`.
    pub fn run(&self, nodes: &impl Deployment, words: &str) -> Ran {
        let line = self.line(words);
        let ran = shell(nodes, &line);
        if ran.err.contains("add --yes") { shell(nodes, &format!("{line} --yes")) } else { ran }
    }

    /// Repeats the command while no coordinator leads.
    #[track_caller]
    pub fn ok(&self, nodes: &impl Deployment, words: &str) -> Ran {
        let ran = until_value(words, || self.run(nodes, words), Ran::is_answered);
        assert_eq!(ran.code, 0, "{words}: {ran:?}");
        ran
    }

    /// Repeats the command until it exits with `code`.
    pub fn until(&self, nodes: &mut impl Deployment, words: &str, code: i32) {
        let last = RefCell::new(String::new());
        nodes.until(&format!("exit code {code} of {words}"), |nodes| {
            let ran = self.run(nodes, words);
            if ran.code != code && last.replace(format!("{ran:?}")) != format!("{ran:?}") {
                println!("{words}: {ran:?}");
            }
            ran.code == code
        });
    }

    pub fn assert_all_ran(&self) {
        assert_eq!(*self.unused.borrow(), BTreeSet::new(), "commands of '{}' that its test does not run", self.heading);
    }

    fn filled(&self, word: &str) -> String {
        if let Some(value) = self.values.get(word) {
            return format!("'{value}'");
        }
        let is_placeholder = |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_uppercase() || c == ':');
        let parts = word.split('/').map(|part| match self.values.get(part) {
            Some(value) => format!("'{value}'"),
            None if is_placeholder(part) => panic!("the test of '{}' has no value for {part}", self.heading),
            None => part.to_owned(),
        });
        Vec::from_iter(parts).join("/")
    }
}

fn shell(nodes: &impl Deployment, line: &str) -> Ran {
    let mut shell = tethered("/bin/sh");
    shell.args(["-c", &format!("thalweg() {{ \"$PROGRAM\" \"$@\"; }}; {line}")]);
    shell.env_clear().env("PROGRAM", fs::canonicalize(binary()).unwrap());
    nodes.prepare(&mut shell);
    let output = shell.stdin(Stdio::null()).output().unwrap();
    let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    Ran { code: output.status.code().unwrap(), out, err }
}
