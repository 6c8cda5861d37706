//! `thalweg start`.

use std::path::PathBuf;

use anyhow::Result;
use thalweg_node::config::{self, NodeConfig, Overrides};
use thalweg_node::data_dir::kafka;
use thalweg_node::process::parent::StopWith;
use thalweg_node::process::{logging, stdio};
use thalweg_node::startup::{self, SCHEMA_REGISTRY_LINE};

#[derive(clap::Args)]
pub(crate) struct StartArguments {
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

/// `ignored_variables` is a warning for the log.
pub(crate) fn run(arguments: StartArguments, ignored_variables: Option<String>) -> Result<()> {
    if arguments.print_config {
        stdio::say(&config::commented_defaults());
        return Ok(());
    }
    let (config, import) = NodeConfig::load(arguments.config.as_deref(), arguments.overrides)?;
    logging::start(config.log.format, &config.log.level)?;
    for warning in import.warnings.iter().chain(&ignored_variables) {
        tracing::warn!(target: LOG_TARGET, "{warning}");
    }
    if !import.sources.is_empty() {
        tracing::info!(target: LOG_TARGET, "this node is configured through {}", import.sources.join(" and "));
    }
    config.check_settings(&import.not_needed)?;
    kafka::refuse_for_node(&config)?;
    import.prepare_start(&config.data_dir)?;
    let stop_with = if arguments.stop_with_parent { StopWith::Parent } else { StopWith::Signals };
    let data_dir = config.data_dir.clone();
    startup::run(config, stop_with, |node| {
        if let Err(error) = import.finish_start(&data_dir) {
            tracing::warn!(target: LOG_TARGET, %error, "cannot record in the data directory that this node has started");
        }
        if let Some(registry) = node.schema_registry() {
            stdio::say(&format!("{SCHEMA_REGISTRY_LINE}{registry}"));
        }
        let listening: Vec<String> = node.addresses().iter().map(ToString::to_string).collect();
        stdio::say(&format!("thalweg {} ready, listening on {}", env!("CARGO_PKG_VERSION"), listening.join(", ")));
    })
}

/// `log.level` filters name it.
const LOG_TARGET: &str = "thalweg::cli::start";
