//! Runs a command inside a node, for the console: with the caller's client, and with its output captured.

use std::cell::RefCell;

use clap::Parser;
use serde_json::Value;
use thalweg_client::Client;

use crate::admin::failure::Failure;
use crate::cli::{Command, acl, broker, cluster, group, rebalance, topic, txn, user};

/// What a command would have printed.
#[derive(Debug, Default)]
pub struct Captured {
    /// The output of `--format json`.
    pub value: Value,
    pub notes: Vec<String>,
}

#[derive(Parser)]
#[command(name = "thalweg", no_binary_name = true)]
pub struct Embedded {
    #[command(subcommand)]
    command: Command,
}

struct Context {
    client: Client,
    captured: RefCell<Captured>,
}

tokio::task_local! {
    static CONTEXT: Context;
}

impl Embedded {
    /// `words` must not name a command that uses files, stdin, signals or gRPC: those would be the node's.
    ///
    /// # Errors
    /// A value is not valid.
    pub fn new(words: &[String]) -> Result<Embedded, Failure> {
        Embedded::try_parse_from(words).map_err(|error| {
            let text = error.to_string();
            Failure::usage(text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default())
        })
    }

    /// # Errors
    /// The command's own. The notes are valid in either case.
    pub async fn run(self, client: &Client) -> (Captured, Result<(), Failure>) {
        let run = async {
            let result = match self.command {
                Command::Acl(command) => acl::run(command).await,
                Command::Broker(command) => broker::run(command).await,
                Command::Cluster(command) => cluster::run(command).await,
                Command::Group(command) => group::run(command).await,
                Command::Rebalance(command) => rebalance::run(command).await,
                Command::Topic(command) => topic::run(command).await,
                Command::Txn(command) => txn::run(command).await,
                Command::User(command) => user::run(command).await,
                _ => Err(Failure::usage("this command runs only in a terminal")),
            };
            (CONTEXT.with(|context| context.captured.take()), result)
        };
        CONTEXT.scope(Context { client: client.clone(), captured: RefCell::default() }, Box::pin(run)).await
    }
}

/// The client that an embedded command must use.
pub fn client() -> Option<Client> {
    CONTEXT.try_with(|context| context.client.clone()).ok()
}

/// `false` if the command is not embedded.
pub fn capture_value(value: &Value) -> bool {
    CONTEXT.try_with(|context| context.captured.borrow_mut().value = value.clone()).is_ok()
}

/// `false` if the command is not embedded.
pub fn capture_note(line: &str) -> bool {
    CONTEXT.try_with(|context| context.captured.borrow_mut().notes.push(line.to_owned())).is_ok()
}
