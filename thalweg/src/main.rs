//! The one binary: a node of either role, and every verb that talks to one.

mod admin;
mod cli;
mod common;
mod console;
mod node;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::cli::dev;
use crate::cli::parser::{environment, spellings, usage};
use crate::node::config::{self, NodeConfig, Overrides};
use crate::node::data_dir::kafka;
use crate::node::process::parent::StopWith;
use crate::node::process::{logging, stdio};
use crate::node::startup;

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
    Start(Box<StartArguments>),
    #[command(flatten)]
    Verb(Box<cli::Command>),
}

#[derive(clap::Args)]
struct StartArguments {
    /// A TOML file (see --print-config), or Kafka's server.properties
    #[arg(long, env = "THALWEG_CONFIG")]
    config: Option<PathBuf>,
    #[command(flatten)]
    overrides: Overrides,
    /// Stop when standard input closes, so that the node does not outlive its parent
    #[arg(long, hide = true)]
    stop_with_parent: bool,
    /// Print a commented configuration with the defaults and exit
    #[arg(long)]
    print_config: bool,
}

fn main() -> ExitCode {
    let words: Vec<OsString> = std::env::args_os().collect();
    let arguments = spellings::parse(environment::prepare(Arguments::command()), &words)
        .and_then(|matches| Arguments::from_arg_matches(&matches))
        .unwrap_or_else(|error| usage::without_secrets(error, &words).exit());
    let outcome = match arguments.command {
        Command::Dev(dev) => {
            if let Some(warning) = environment::unread_variables(&Arguments::command(), "dev") {
                stdio::pass_on(&format!("warning: {warning}"));
            }
            dev::run(&dev)
        }
        Command::Start(start) => run_start(*start),
        Command::Verb(verb) => return cli::run(*verb, Arguments::command),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            stdio::complain(&error);
            ExitCode::FAILURE
        }
    }
}

fn run_start(arguments: StartArguments) -> Result<()> {
    if arguments.print_config {
        stdio::say(&config::commented_defaults());
        return Ok(());
    }
    let (config, import) = NodeConfig::load(arguments.config.as_deref(), arguments.overrides)?;
    logging::start(config.log.format, &config.log.level)?;
    for warning in import.warnings.iter().chain(&environment::unread_variables(&Arguments::command(), "start")) {
        tracing::warn!("{warning}");
    }
    if import.uses_variables {
        tracing::info!("this node is configured through KAFKA_* variables");
    }
    config.check_settings(&import.not_needed)?;
    kafka::refuse_for_node(&config)?;
    import.remember(&config.data_dir)?;
    let stop_with = if arguments.stop_with_parent { StopWith::Parent } else { StopWith::Signals };
    startup::run(config, stop_with, |node| {
        let listening: Vec<String> = node.addresses().iter().map(ToString::to_string).collect();
        stdio::say(&format!("thalweg {} ready, listening on {}", env!("CARGO_PKG_VERSION"), listening.join(", ")));
    })
}
