//! `thalweg topic undelete`.

use clap::Args;
use thalweg_admin::failure::{Failure, FailureKind};
use thalweg_admin::topic::deleted::with_way_back;
use thalweg_admin::topic::undelete::{Undelete as Plan, Wanted};
use thalweg_client::ClientError;

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, note, print_report};

#[derive(Debug, Args)]
#[command(
    after_help = "Brings back the records at their offsets, the settings, and the positions of groups and queues.\n\
                        `thalweg topic list --deleted` shows what can be restored."
)]
pub(crate) struct Undelete {
    topic: String,
    /// Choose among several deleted topics of that name
    #[arg(long, allow_hyphen_values = true)]
    id: Option<String>,
    /// Restore it under this name
    #[arg(long = "as", value_name = "NEW")]
    new_name: Option<String>,
    /// Delete the topic that has the name now; that can be undone too
    #[arg(long)]
    replace: bool,
    /// Restore what is left if partitions or offsets are missing
    #[arg(long)]
    accept_data_loss: bool,
    /// Say what would be restored, and change nothing
    #[arg(short = 'd', long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Undelete {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let Undelete { topic, id, new_name, replace: replaces, accept_data_loss: accepts_loss, .. } = self;
        let mut plan = Plan::plan(&client, Wanted { topic, id, new_name, replaces, accepts_loss }).await?;
        plan.preview().iter().for_each(|line| note(line));
        plan.check()?;

        if self.dry_run {
            note("nothing was restored: --dry-run");
        } else {
            self.confirm.ask()?;
            plan.apply(&client.admin()).await?.iter().for_each(|line| note(line));
        }
        if self.output.format.is_data() { print_report(self.output.format, &plan.view()) } else { Ok(()) }
    }
}

/// Runs `verb`. If its only topic does not exist and can be restored, the error says so.
pub(super) async fn offered(
    connection: Connection,
    topics: Vec<String>,
    verb: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let Err(failure) = verb.await else { return Ok(()) };
    if let ([name], FailureKind::NotFound) = (topics.as_slice(), failure.kind())
        && let Ok(client) = connection.open().await
        && matches!(client.admin().topic(name).await, Err(ClientError::UnknownTopic { .. }))
    {
        return Err(with_way_back(&client.admin(), name, failure).await);
    }
    Err(failure)
}
