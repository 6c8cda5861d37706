//! `thalweg cluster config list`.

use clap::Args;
use thalweg_admin::broker::config;
use thalweg_admin::configs::ConfigView;
use thalweg_admin::failure::Failure;

use crate::shared::configs::print_configs;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, print_reports};

#[derive(Debug, Args)]
pub(crate) struct List {
    /// The broker to query [default: any live broker]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Include default values
    #[arg(short = 'a', long)]
    all: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let configs = config::list(&self.connection.open().await?, self.broker).await?;
        if self.output.format.is_data() {
            return print_reports(self.output.format, configs.iter().map(ConfigView::of));
        }
        print_configs(&configs, self.all || self.output.format.is_wide())
    }
}
