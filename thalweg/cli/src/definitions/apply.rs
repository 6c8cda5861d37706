//! `thalweg definitions plan` and `thalweg definitions apply`.

use std::path::PathBuf;

use clap::Args;
use thalweg_admin::definitions::{self, Action, Options, Plan};
use thalweg_admin::failure::Failure;
use thalweg_common::text::printable;

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, note, print_line, print_reports};

#[derive(Debug, Args)]
struct Input {
    /// YAML files, or folders of them
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Also delete what the files lack, under their teams and their section `managed`
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Preview {
    #[command(flatten)]
    input: Input,
    /// Exit with 1 if there is a difference, also in the ACLs of managed users and in the cluster's settings
    #[arg(long)]
    check: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Apply {
    #[command(flatten)]
    input: Input,
    /// Set the password of this user although it exists; may be repeated
    #[arg(long, value_name = "USER")]
    set_password: Vec<String>,
    /// Allow changes that delete records, such as pruning a topic or a shorter retention
    #[arg(long)]
    delete_records: bool,
    #[command(flatten)]
    confirm: Confirm,
}

impl Preview {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let wanted = definitions::read(&self.input.paths)?;
        let client = self.input.connection.open().await?;
        let options = Options { prunes: self.input.prune, is_preview: true, ..Options::default() };
        let plan = Plan::new(&client, &wanted, &options).await?;
        show(&plan, self.input.output)?;
        plan.drift.iter().for_each(|line| note(line));
        let (count, total) = (plan.changes.len(), plan.changes.len() + plan.drift.len());
        if self.check && total > 0 {
            return Err(Failure::failed(format!("the cluster differs by {total} change(s)")));
        }
        match (count, deleting_count(&plan)) {
            (0, _) => note("no changes"),
            (_, 0) => note(&format!("would make {count} change(s)")),
            (_, some) => note(&format!("would make {count} change(s), of which {some} need --delete-records")),
        }
        Ok(())
    }
}

impl Apply {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let wanted = definitions::read(&self.input.paths)?;
        let client = self.input.connection.open().await?;
        let options = Options { prunes: self.input.prune, new_passwords: self.set_password, is_preview: false };
        let plan = Plan::new(&client, &wanted, &options).await?;
        show(&plan, self.input.output)?;
        if plan.changes.is_empty() {
            note("no changes");
            return Ok(());
        }
        if let (count @ 1.., false) = (deleting_count(&plan), self.delete_records) {
            return Err(Failure::usage(format!(
                "nothing was changed, because {count} change(s) delete records; if that is meant, add --delete-records"
            )));
        }
        let deletes = plan.changes.iter().any(|change| change.action == Action::Delete);
        let loses = plan.changes.iter().any(|change| !change.losses.is_empty());
        if deletes || loses || self.confirm.will_ask() {
            self.confirm.ask()?;
        }
        let outcome = plan.apply().await;
        plan.ways_back().await.iter().for_each(|line| note(line));
        outcome?;
        note(&format!("made {} change(s)", plan.changes.len()));
        Ok(())
    }
}

fn deleting_count(plan: &Plan<'_>) -> usize {
    plan.changes.iter().filter(|change| change.losses.iter().any(|loss| loss.deletes_records)).count()
}

fn show(plan: &Plan<'_>, output: Output) -> Result<(), Failure> {
    if output.format.is_data() {
        print_reports(output.format, plan.changes.iter())?;
    }
    for change in &plan.changes {
        let losses = change.losses.iter().map(|loss| loss.description.as_str());
        if output.format.is_data() {
            losses.for_each(note);
            continue;
        }
        let sign = match change.action {
            Action::Create => '+',
            Action::Change => '~',
            Action::Delete => '-',
        };
        print_line(&printable(&format!("{sign} {}", change.subject)))?;
        for line in change.differences.iter().map(String::as_str).chain(losses) {
            print_line(&printable(&format!("    {line}")))?;
        }
    }
    plan.notes.iter().for_each(|line| note(line));
    Ok(())
}
