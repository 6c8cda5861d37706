//! `thalweg link`: copies topics from another cluster with their offsets.

mod create;
mod delete;
mod list;
mod patterns;
mod pause;
mod promote;
mod retry;
mod reverse;
mod settings;
mod status;
mod update;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum LinkCommand {
    /// Start copying topics, group offsets, ACLs and quotas from Kafka, Redpanda or Thalweg
    Create(Box<create::Create>),
    /// List the links with their states and lag
    #[command(alias = "ls")]
    List(list::List),
    /// Show a link's lag, its problems, and what does not carry over
    #[command(alias = "describe")]
    Status(status::Status),
    /// Wait until nothing is missing, then stop copying and make the topics writable
    Promote(promote::Promote),
    /// Make an old primary the standby of the cluster that took over, and set aside what only it has
    Reverse(Box<reverse::Reverse>),
    /// Change a link's patterns, address or login
    Update(Box<update::Update>),
    /// Stop reading the source until the link is resumed
    Pause(pause::Pause),
    /// Continue a paused link
    Resume(pause::Pause),
    /// Try failed topics again
    Retry(retry::Retry),
    /// Delete a link whose topics are promoted; the topics stay
    Delete(delete::Delete),
}

pub(crate) async fn run(command: LinkCommand) -> Result<(), Failure> {
    match command {
        LinkCommand::Create(verb) => verb.run().await,
        LinkCommand::List(verb) => verb.run().await,
        LinkCommand::Status(verb) => verb.run().await,
        LinkCommand::Promote(verb) => verb.run().await,
        LinkCommand::Reverse(verb) => Box::pin(verb.run()).await,
        LinkCommand::Update(verb) => verb.run().await,
        LinkCommand::Pause(verb) => verb.run(true).await,
        LinkCommand::Resume(verb) => verb.run(false).await,
        LinkCommand::Retry(verb) => verb.run().await,
        LinkCommand::Delete(verb) => verb.run().await,
    }
}
