//! The command line: a folder for each noun and a file for each verb. Nouns use `shared`, never each other.
//! `kafka_scripts` is a second front end above the nouns, and runs their verbs.
//!
//! Data goes to stdout, everything else to stderr. Exit codes: 0 done, 1 failed, 2 wrong usage, 3 not found,
//! 4 no cluster there, 5 no waiting helps, 130 interrupted before the end.

mod acl;
mod broker;
mod client;
mod cluster;
mod completion;
mod container;
mod coordinator;
mod debug;
mod definitions;
mod dev;
mod doctor;
mod export;
mod generate;
mod group;
mod health;
mod kafka_scripts;
mod limit;
mod link;
mod log;
mod man;
mod node;
mod parser;
mod partition;
mod perf;
mod pod;
mod profile;
mod quota;
mod rebalance;
mod schema;
mod security;
mod shared;
mod start;
mod top;
mod topic;
mod txn;
mod user;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use thalweg_admin::failure::Failure;
use thalweg_node::process::stdio::{self, one_line};

use self::parser::{environment, spellings, usage};
use self::shared::help;
use self::shared::output::note;

#[derive(Parser)]
#[command(name = "thalweg", version, about = "A distributed log that Kafka clients use", max_term_width = 120)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a development node on this machine, with no setup
    Dev(Box<dev::DevArguments>),
    /// Run a node from a configuration file, flags and environment variables
    Start(Box<start::StartArguments>),
    /// Manage topics, and produce and consume records
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// Inspect and delete consumer groups, and reset their offsets
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// See who reads and writes, and which logins are in use
    #[command(subcommand)]
    Client(client::ClientCommand),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Txn(txn::TxnCommand),
    /// Register, check, list and import the schemas of records
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Set up TLS and logins, and issue, rotate and revoke certificates
    #[command(subcommand)]
    Security(security::SecurityCommand),
    /// Create, list and delete users, and change passwords
    #[command(subcommand)]
    User(user::UserCommand),
    /// Add, list, delete and explain access rules
    #[command(subcommand)]
    Acl(acl::AclCommand),
    /// Limit the throughput and request time of users and client ids
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Limit the partitions, replicas and bytes of the topics under a prefix
    #[command(subcommand)]
    Limit(limit::LimitCommand),
    /// Keep teams, topics, users, ACLs, quotas, limits and settings in YAML files
    #[command(subcommand)]
    Definitions(definitions::DefinitionsCommand),
    /// Show cluster health; manage configuration, join tokens, upgrades and backups
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Inspect, drain, cordon and remove brokers
    #[command(subcommand)]
    Broker(broker::BrokerCommand),
    /// Remove nodes from the cluster
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// List, move and verify partitions, and change their leaders
    #[command(subcommand)]
    Partition(partition::PartitionCommand),
    /// Plan and apply an even distribution of replicas, bytes and leaders
    #[command(subcommand)]
    Rebalance(rebalance::RebalanceCommand),
    /// Copy topics and offsets from another cluster, to move from it or to stand by
    #[command(subcommand)]
    Link(link::LinkCommand),
    /// Export records to JSON or Parquet files or an Iceberg table, exactly once
    Export(export::Export),
    /// Measure throughput and latency from this machine
    #[command(subcommand)]
    Perf(perf::PerfCommand),
    /// Diagnose listeners, disks, limits, clocks, topics, transactions and clients
    Doctor(doctor::Doctor),
    /// Collect diagnostics for a bug report
    #[command(subcommand)]
    Debug(debug::DebugCommand),
    /// Check that the local node is ready, for containers and service managers
    Health(health::Health),
    /// Watch topics, groups, clients, lag, throughput and health on one screen
    Top(top::Top),
    /// List, add, remove and recover coordinators
    #[command(subcommand)]
    Coordinator(coordinator::CoordinatorCommand),
    /// Dump and verify log files of Thalweg or Apache Kafka, without a running node
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Print a dashboard and alerts for this version's metrics
    #[command(subcommand)]
    Generate(generate::GenerateCommand),
    /// Save connection settings under a name
    #[command(subcommand)]
    Profile(profile::ProfileCommand),
    /// Print a shell completion script
    Completion(completion::Completion),
    /// Write a man page for every command into a directory
    Man(man::Man),
    /// Commands that the Helm chart runs
    #[command(subcommand, hide = true)]
    Pod(pod::PodCommand),
}

/// Parses the process's arguments and runs the command.
pub fn main() -> ExitCode {
    let words: Vec<OsString> = std::env::args_os().collect();
    let outcome = match kafka_scripts::Script::of(&words) {
        Some(script) => in_runtime(script.run()),
        None => container::prepare(&words).and_then(|()| run(parse(&words))),
    };
    let code = match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if !failure.message().is_empty() {
                note(&format!("thalweg: {}", failure.message()));
            }
            ExitCode::from(failure.kind().exit_code())
        }
    };
    stdio::drain();
    code
}

/// Exits after wrong usage, and after the help.
fn parse(words: &[OsString]) -> Command {
    spellings::parse(environment::prepare(help::with_examples(Arguments::command())), words)
        .and_then(|matches| Arguments::from_arg_matches(&matches))
        .unwrap_or_else(|error| usage::without_secrets(error, words).exit())
        .command
}

fn run(command: Command) -> Result<(), Failure> {
    let ignored_variables = |verb| environment::unread_variables(&Arguments::command(), verb);
    let node_failure = |error| Failure::failed(one_line(&error));
    // These write records, or the files of a node.
    if matches!(
        command,
        Command::Dev(_)
            | Command::Start(_)
            | Command::Export(_)
            | Command::Cluster(_)
            | Command::Coordinator(_)
            | Command::Link(_)
    ) {
        thalweg_node::data_dir::privacy::close_new_files();
    }
    match command {
        Command::Dev(verb) => {
            dev::confirm_conversion(&verb)?;
            dev::run(&verb, ignored_variables("dev")).map_err(node_failure)
        }
        Command::Start(verb) => start::run(*verb, ignored_variables("start")).map_err(node_failure),
        Command::Topic(command) => in_runtime(topic::run(command)),
        Command::Group(command) => in_runtime(group::run(command)),
        Command::Client(command) => in_runtime(client::run(command)),
        Command::Txn(command) => in_runtime(txn::run(command)),
        Command::Schema(command) => in_runtime(schema::run(command)),
        Command::Security(command) => in_runtime(security::run(command)),
        Command::User(command) => in_runtime(user::run(command)),
        Command::Quota(command) => in_runtime(quota::run(command)),
        Command::Limit(command) => in_runtime(limit::run(command)),
        Command::Definitions(command) => in_runtime(definitions::run(command)),
        Command::Acl(command) => in_runtime(acl::run(command)),
        Command::Cluster(command) => in_runtime(cluster::run(command)),
        Command::Broker(command) => in_runtime(broker::run(command)),
        Command::Node(command) => in_runtime(node::run(command)),
        Command::Debug(command) => in_runtime(debug::run(command)),
        Command::Partition(command) => in_runtime(partition::run(command)),
        Command::Rebalance(command) => in_runtime(rebalance::run(command)),
        Command::Link(command) => in_runtime(link::run(command)),
        Command::Export(verb) => in_runtime(verb.run()),
        Command::Perf(command) => in_runtime(perf::run(command)),
        Command::Doctor(verb) => in_runtime(verb.run()),
        Command::Generate(command) => generate::run(&command),
        Command::Health(verb) => verb.run(),
        Command::Top(verb) => in_runtime(verb.run()),
        Command::Coordinator(command) => in_runtime(coordinator::run(command)),
        Command::Log(command) => log::run(command),
        Command::Profile(command) => profile::run(command),
        Command::Completion(verb) => verb.run(Arguments::command()),
        Command::Pod(command) => in_runtime(pod::run(command)),
        Command::Man(verb) => verb.run(Arguments::command()),
    }
}

fn in_runtime(verb: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::failed(format!("cannot start: {error}")))?;
    let result = runtime.block_on(verb);
    // A read of stdin that is still blocked must not keep the process.
    runtime.shutdown_background();
    result
}

#[cfg(test)]
mod tests {

    use thalweg_admin::commands::Commands;

    use super::*;

    #[test]
    fn the_arguments_are_consistent() {
        Arguments::command().debug_assert();
    }

    /// What people know from kcat, rpk and Kafka's scripts is understood.
    #[test]
    fn familiar_lines_are_read() {
        for line in [
            "topic produce t -K: -H a=1 -H b:2 -p 0 -z zstd --acks all -Z",
            "topic produce t --acks 1 -b a:1,b:2",
            "topic produce t --acks=-1 -K \\t",
            "topic consume t -o beginning -e -c 5 -f %k%s",
            "topic consume t -o -10 -p 0 -p 1 -J",
            "topic consume t -o @2026-01-31T12:00",
            "topic consume -G group a b",
            "topic create t -p 6 -r 1 -c retention.ms=1 --bootstrap-server a:1",
            "topic create t --add-config retention.ms=1",
            "topic list --format json",
            "topic describe t --format wide",
            "group describe g -b a:1",
            "coordinator list --format json --coordinators a:1,b:1",
            "coordinator add 4@d.example:9093",
            "coordinator transfer",
            "group describe g --format yaml",
            "group seek g --to -10 -n",
            "group seek g --to 2026-01-31T12:00 -t a:0,1 -t b --live",
            "group offset-delete g -t a",
            "group remove-member g a b -n",
            "group pause g -t t:0 -t u --unread-from latest --wait 0",
            "group resume g -t t -n",
            "topic alter t -c retention.ms=1 --unset segment.bytes --append cleanup.policy=compact",
            "topic add-partitions t --num 2",
            "topic trim t:0 --before @0",
            "cluster config set --set log.retention.ms=5 --broker 1",
            "broker describe 1 2",
            "profile create home --bootstrap-server a:1",
            "completion zsh",
            "topic why-kept t --format wide",
            "group explain g -n 3",
            "perf produce t --num-records 5 --record-size 10 --throughput 3",
            "perf e2e t -r 10",
            "export t:0,1 u -G g --dir d --from -10 --to 2026-01-31T12:00 --format json --max-file-bytes 5 --parallel 2",
            "top -i 5 --once",
            "generate grafana-dashboard",
            "broker safe-to-restart 1",
            "cluster restart --rolling -b a:1",
            "health --live --http [::]:9644",
            "doctor --format json",
            "doctor listeners -b a:1",
            "rebalance plan --goals racks,traffic --out p.json --grow-to 3",
            "rebalance apply p.json --no-wait",
            "rebalance status --watch",
            "rebalance cancel",
            "link create old --from kafka-1:9092 --topics orders.* --dry-run",
            "link update old --acls false --follow-trims",
            "link promote old --topics a,b --force --yes",
            "broker drain 3",
            "broker remove 3",
            "partition list a:0,1 --moving --format wide",
            "partition move a:0 b --to 1,2,3 --no-wait",
            "partition move a --cancel",
            "partition transfer-leader a:0 --to 2",
            "log dump /d/t-0 --print-data-log -n 3",
            "log verify /d --format json",
            "topic consume t -g g -n 5 -o @-1h",
            "topic consume t --from-beginning --max-messages 5",
            "topic alter-config t --set retention.ms=7d --delete segment.ms",
            "topic trim-prefix t -o 42",
            "topic ls --timeout 500ms",
            "topic consume --decode t --where a==1",
            "topic consume t --use-schema-registry=key,value",
            "schema get s --schema-version 2",
            "schema config s --compatibility full_transitive --mode default",
            "export t -g g --dir d --max-file-bytes 1GiB",
            "perf produce t -s 1KiB --linger 1s --throughput -1",
        ] {
            let words = ["thalweg"].into_iter().chain(line.split(' '));
            if let Err(error) = Arguments::try_parse_from(words) {
                panic!("{line}: {error}");
            }
        }
    }

    #[test]
    fn wrong_usage_is_refused_before_anything_is_done() {
        for line in [
            "topic",
            "topic produce",
            "topic produce t -H a",
            "coordinator add d.example:9093",
            "coordinator remove",
            "coordinator remove 0",
            "topic produce t -z brotli",
            "topic produce t -p -1",
            "topic consume t -o sometime",
            "topic consume t -c 0",
            "topic consume t -G g -p 0",
            "topic create t -p 0",
            "topic alter t",
            "topic add-partitions t",
            "topic add-partitions t --by 1 --to 2",
            "topic trim t",
            "topic trim t --to soon",
            "group seek g",
            "group seek g --to x",
            "group offset-delete g",
            "group remove-member g",
            "group pause g --unread-from 5",
            "cluster config set",
            "broker describe one",
            "profile create home",
            "topic list -b a:1 --profile home",
            "log verify",
            "partition move a",
            "rebalance plan --goals everything",
            "broker drain",
            "link create old --from a:1",
            "link promote old --force --cancel",
            "broker cordon one",
            "partition move a --to 1 --cancel",
            "partition move --to 1",
            "topic consume t -G g --share --where a==1",
            "topic produce t --key-schema s",
            "topic produce t --json --value-schema s",
            "schema get s --id 1",
            "export t --dir d",
            "export t --table n.t",
            "export t --table t --catalog u",
            "export t --table n.t --catalog u --to 5",
            "export t --table n.t --catalog u --interval 1s",
            "export t --table n.t --catalog u --follow --reset",
            "export t --group g --dir d --follow",
            "export t --group g",
            "export t --group g --dir d --max-file-bytes 0",
            "export t --group g --dir d --from sometime",
        ] {
            let words = ["thalweg"].into_iter().chain(line.split(' '));
            assert!(Arguments::try_parse_from(words).is_err(), "{line}");
        }
    }

    #[test]
    fn flags_are_added_to_exactly_the_commands_that_take_them() {
        let grammar = Arguments::command();
        let mut left: Vec<_> = grammar.get_subcommands().map(|noun| (noun.get_name().to_owned(), noun)).collect();
        while let Some((words, command)) = left.pop() {
            left.extend(command.get_subcommands().map(|verb| (format!("{words} {}", verb.get_name()), verb)));
            let has = |id: &str| command.get_arguments().any(|arg| arg.get_id() == id);
            let line = Commands::default().with_grpc_flags(" --grpc".to_owned()).line(&words);
            assert!(!has("timeout") || line.contains("--grpc") == has("coordinators"), "{words}");
            let is_completed =
                Commands::new(" -b a:1".to_owned()).complete(&format!("`thalweg {words}`")).contains("-b a:1");
            assert!(command.has_subcommands() || is_completed == (has("command_config") && has("profile")), "{words}");
        }
    }
}
