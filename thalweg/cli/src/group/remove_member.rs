//! `thalweg group remove-member`.

use clap::Args;
use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_admin::group::removal::Removal;
use thalweg_common::format::list;

use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_reports};

#[derive(Debug, Args)]
#[command(
    after_help = "The other members get the partitions without waiting for the session timeout. A member that is\n\
                        still running joins again after its next heartbeat, and its uncommitted records are processed again."
)]
pub(crate) struct RemoveMember {
    group: String,
    /// A member id, or the group.instance.id of a static member
    #[arg(required = true, value_name = "MEMBER")]
    members: Vec<String>,
    /// Show the members, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl RemoveMember {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let RemoveMember { group, members, dry_run, connection, output } = self;
        let (admin, mut notes) = (connection.open().await?.admin(), Notes::new());
        let removed = Removal { group, members, dry_run }.run(&admin, &connection.commands(), &mut notes).await?;
        if output.format.is_data() {
            print_reports(output.format, removed.iter())?;
        } else if !removed.is_empty() {
            let mut table = Table::new(&["REMOVED", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"]);
            for one in removed {
                let count: usize = one.assignment.iter().flatten().map(|(_, partitions)| partitions.len()).sum();
                table.row(vec![one.member, list(&one.instance), one.client, one.host, count.to_string()]);
            }
            table.print()?;
        }
        notes.iter().for_each(|line| note(line));
        Ok(())
    }
}
