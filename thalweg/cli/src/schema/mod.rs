//! `thalweg schema`: the subjects of a schema registry.

mod check;
mod config;
mod delete;
mod file;
mod get;
mod import;
mod list;
mod register;

use clap::{Args, Subcommand};
use thalweg_admin::failure::Failure;
use thalweg_schema_registry::client::Client;

use crate::shared::connection::Connection;
use crate::shared::registry::RegistryOptions;

#[derive(Debug, Subcommand)]
pub(crate) enum SchemaCommand {
    /// List subjects, or the versions of some
    #[command(alias = "ls")]
    List(list::List),
    /// Print a schema
    Get(get::Get),
    /// Add a schema to a subject, and print its id
    #[command(alias = "create")]
    Register(register::Register),
    /// Check whether a subject would accept a schema
    #[command(alias = "check-compatibility")]
    Check(check::Check),
    /// Delete a subject or one of its versions
    Delete(delete::Delete),
    /// Show or change the compatibility level and the mode
    Config(config::Config),
    /// Copy another registry, with its ids
    Import(import::Import),
}

/// The registry that a verb works on.
#[derive(Debug, Args)]
struct Target {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    registry: RegistryOptions,
}

impl Target {
    async fn open(&self) -> Result<Client, Failure> {
        self.connection.note_unused();
        self.registry.open(&self.connection).await
    }
}

pub(crate) async fn run(command: SchemaCommand) -> Result<(), Failure> {
    match command {
        SchemaCommand::List(verb) => verb.run().await,
        SchemaCommand::Get(verb) => verb.run().await,
        SchemaCommand::Register(verb) => verb.run().await,
        SchemaCommand::Check(verb) => verb.run().await,
        SchemaCommand::Delete(verb) => verb.run().await,
        SchemaCommand::Config(verb) => verb.run().await,
        SchemaCommand::Import(verb) => verb.run().await,
    }
}
