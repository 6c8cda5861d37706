//! The flags of a change that may delete records, and how they show its losses.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::losses::{LossView, descriptions};

use super::confirm::Confirm;
use super::output::{Output, note, print_reports};

#[derive(Debug, Args)]
pub(crate) struct Preview {
    /// Say what would be lost, and change nothing
    #[arg(short = 'd', long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub confirm: Confirm,
    #[command(flatten)]
    output: Output,
}

impl Preview {
    /// Whether anything shows the losses. A script is spared the requests that find them.
    pub(crate) fn is_wanted(&self) -> bool {
        self.dry_run || self.confirm.will_ask() || self.output.format.is_data()
    }

    /// Before the change: tells a dry run's losses, or asks.
    pub(crate) fn show(&self, losses: &[LossView]) -> Result<(), Failure> {
        if self.dry_run {
            losses.iter().for_each(|loss| note(&loss.description));
            return Ok(());
        }
        self.confirm.ask_if_typed(&descriptions(losses))
    }

    /// After the change or its dry run.
    pub(crate) fn report(&self, losses: &[LossView]) -> Result<(), Failure> {
        if self.output.format.is_data() { print_reports(self.output.format, losses.iter()) } else { Ok(()) }
    }
}
