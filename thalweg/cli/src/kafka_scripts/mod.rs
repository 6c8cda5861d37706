//! The programs of Kafka's images that tutorials, health checks and init containers call. In our image their names are links to this binary.
//!
//! They take Kafka's flags, print what Kafka 4.4's tools print, and exit with 1 after any failure.

mod cluster;
mod configs;
mod console;
mod groups;
mod probes;
mod table;
mod target;
mod topics;

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use clap::{ArgMatches, Args, FromArgMatches};
use thalweg_admin::failure::{Failure, FailureKind};
use thalweg_common::text::printable_lines;

use crate::parser::usage::without_secrets;
use crate::shared::output::stdout;

/// A call of one of the programs.
pub(crate) struct Script<'a> {
    /// Without the folder and `.sh`.
    name: &'a str,
    /// The command of ours that does the same.
    equivalent: &'static str,
    arguments: &'a [OsString],
}

impl<'a> Script<'a> {
    /// The name is the program's own or, as in a container's `command:`, its first argument.
    pub(crate) fn of(words: &'a [OsString]) -> Option<Script<'a>> {
        words.iter().take(2).enumerate().find_map(|(position, word)| {
            let name = Path::new(word).file_name()?.to_str()?.trim_end_matches(".sh");
            let (_, equivalent) = EQUIVALENTS.iter().find(|(names, _)| names.split(' ').any(|known| known == name))?;
            Some(Script { name, equivalent, arguments: &words[position + 1..] })
        })
    }

    pub(crate) async fn run(self) -> Result<(), Failure> {
        let outcome = async {
            match self.name {
                name if name.starts_with("kafka-") && self.arguments.iter().any(|word| word == "--version") => {
                    print_line(VERSION)
                }
                "kafka-topics" => self.parse::<topics::Topics>()?.run().await,
                "kafka-broker-api-versions" => self.parse::<probes::ApiVersions>()?.run().await,
                "kafka-console-producer" => self.parse::<console::Producer>()?.run().await,
                "kafka-console-consumer" => self.parse::<console::Consumer>()?.run().await,
                "kafka-consumer-groups" => self.parse::<groups::Groups>()?.run().await,
                "kafka-configs" => {
                    let (script, matches) = self.parse_with_matches::<configs::Configs>()?;
                    script.run(&matches).await
                }
                "kafka-cluster" => self.parse::<cluster::Cluster>()?.run().await,
                "kafka-metadata-quorum" => self.parse::<cluster::Quorum>()?.run().await,
                "cub" => self.parse::<probes::Cub>()?.run().await,
                "nc" => self.parse::<probes::Netcat>()?.run().await,
                _ => Err(Failure::failed(format!("Thalweg does not have {}; {}", self.name, self.advice()))),
            }
        };
        let kept = [FailureKind::OutputClosed, FailureKind::Interrupted];
        outcome.await.map_err(
            |failure| {
                if kept.contains(&failure.kind()) { failure } else { Failure::failed(failure.message()) }
            },
        )
    }

    fn parse<T: Args + FromArgMatches>(&self) -> Result<T, Failure> {
        self.parse_with_matches().map(|(script, _)| script)
    }

    fn parse_with_matches<T: Args + FromArgMatches>(&self) -> Result<(T, ArgMatches), Failure> {
        if self.arguments.iter().any(|word| word.as_encoded_bytes().starts_with(b"--bootstrap-controller")) {
            return Err(Failure::failed(format!(
                "{}: replace --bootstrap-controller with --bootstrap-server and a broker's address, or {}",
                self.name,
                self.advice()
            )));
        }

        let grammar = clap::Command::new("script").bin_name(self.name).no_binary_name(true);
        let parsed = T::augment_args(grammar).try_get_matches_from(self.arguments);
        parsed.and_then(|matches| Ok((T::from_arg_matches(&matches)?, matches))).map_err(|error| {
            let error = without_secrets(error, &[&[self.name.into()], self.arguments].concat());
            let text = error.to_string();
            if !error.use_stderr() {
                // As in Kafka, --help is a failure too.
                return print_line(text.trim_end()).err().unwrap_or_else(|| Failure::failed(""));
            }
            let cause = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
            Failure::failed(format!(
                "{}: {cause}; `{0} --help` lists what is supported, or {}",
                self.name,
                self.advice()
            ))
        })
    }

    fn advice(&self) -> String {
        format!("use `thalweg {}` (docs/migrate/commands.md)", self.equivalent)
    }
}

/// Escapes control characters, except the tabs of Kafka's layout.
fn print_line(text: &str) -> Result<(), Failure> {
    let fields: Vec<String> = text.split('\t').map(printable_lines).collect();
    Ok(writeln!(stdout(), "{}", fields.join("\t"))?)
}

/// Scripts choose their flags by the first word, which is the release of Kafka whose tools these follow.
const VERSION: &str = concat!("4.4.0 (Thalweg ", env!("CARGO_PKG_VERSION"), ")");

/// The names for which deploy/rootfs makes links, and our command for each.
const EQUIVALENTS: [(&str, &str); 22] = [
    ("kafka-topics", "topic --help"),
    ("kafka-broker-api-versions cub nc", "health"),
    ("kafka-acls", "acl --help"),
    ("kafka-cluster", "cluster info"),
    ("kafka-configs", "topic alter TOPIC --set KEY=VALUE`, `thalweg cluster config` or `thalweg user"),
    ("kafka-console-consumer", "topic consume TOPIC"),
    ("kafka-console-producer", "topic produce TOPIC"),
    ("kafka-consumer-groups kafka-groups kafka-share-groups", "group --help"),
    ("kafka-consumer-perf-test", "perf consume TOPIC"),
    ("kafka-delete-records", "topic trim TOPIC --to OFFSET"),
    ("kafka-dump-log", "log dump FILE"),
    ("kafka-e2e-latency", "perf e2e TOPIC"),
    ("kafka-features", "cluster upgrade status"),
    ("kafka-get-offsets", "topic describe TOPIC"),
    ("kafka-leader-election", "partition transfer-leader TOPIC:PARTITION"),
    ("kafka-log-dirs", "broker describe ID"),
    ("kafka-metadata-quorum", "coordinator list"),
    ("kafka-producer-perf-test", "perf produce TOPIC"),
    ("kafka-reassign-partitions", "partition move TOPIC:PARTITION --to IDS"),
    ("kafka-replica-verification", "partition verify"),
    ("kafka-server-start kafka-storage", "start --config FILE"),
    ("kafka-transactions", "txn --help"),
];
