//! `thalweg topic`: the verbs on topics.

mod absence;
mod add_partitions;
mod alter;
mod bounds;
mod compact;
pub(crate) mod console;
mod consume;
mod consume_share;
mod create;
mod delete;
mod denial;
mod describe;
mod input;
mod list;
mod merge;
mod new_topics;
mod printing;
mod produce;
mod progress;
mod purge;
mod reading;
mod record_output;
mod replay;
mod scope;
mod selection;
mod start;
mod tiers;
mod trim;
mod undelete;
mod view;
mod why_kept;
mod workers;

use clap::Subcommand;
use thalweg_admin::failure::Failure;
use thalweg_model::acl::Operation;

use self::denial::explained;
use self::undelete::offered;

#[derive(Debug, Subcommand)]
pub(crate) enum TopicCommand {
    /// Create topics
    Create(create::Create),
    /// List topics
    #[command(alias = "ls")]
    List(list::List),
    /// Show a topic's partitions, durability and configuration
    Describe(describe::Describe),
    /// Change a topic's configuration
    #[command(alias = "alter-config")]
    Alter(alter::Alter),
    /// Add partitions to a topic
    AddPartitions(add_partitions::AddPartitions),
    /// Delete a topic's oldest records
    #[command(alias = "trim-prefix")]
    Trim(trim::Trim),
    /// Compact a topic now
    Compact(compact::Compact),
    /// Show why retention keeps each segment
    WhyKept(why_kept::WhyKept),
    /// Delete topics with their records
    Delete(delete::Delete),
    /// Restore a deleted topic
    Undelete(undelete::Undelete),
    /// Write records: one per line of stdin, or those of an export
    Produce(produce::Produce),
    /// Read records to stdout
    Consume(consume::Consume),
    /// Send dead letters back to their source topics
    Replay(replay::Replay),
}

pub(crate) async fn run(command: TopicCommand) -> Result<(), Failure> {
    match command {
        TopicCommand::Create(verb) => verb.run().await,
        TopicCommand::List(verb) => verb.run().await,
        TopicCommand::Describe(verb) => offered(verb.connection.clone(), verb.topics.clone(), verb.run()).await,
        TopicCommand::Alter(verb) => verb.run().await,
        TopicCommand::AddPartitions(verb) => verb.run().await,
        TopicCommand::Trim(verb) => verb.run().await,
        TopicCommand::Compact(verb) => verb.run().await,
        TopicCommand::WhyKept(verb) => verb.run().await,
        TopicCommand::Delete(verb) => verb.run().await,
        TopicCommand::Undelete(verb) => verb.run().await,
        TopicCommand::Replay(verb) => verb.run().await,
        TopicCommand::Produce(verb) => explained(verb.connection.clone(), Operation::Write, verb.run()).await,
        TopicCommand::Consume(verb) => {
            let (connection, topics) = (verb.connection.clone(), verb.topics.clone());
            offered(connection.clone(), topics, explained(connection, Operation::Read, verb.run())).await
        }
    }
}

/// Splits `key=value`. The error does not quote `text`, which may hold a token.
fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}
