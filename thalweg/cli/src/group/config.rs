//! `thalweg group config`.

use clap::Args;
use thalweg_admin::configs::ConfigView;
use thalweg_admin::failure::Failure;
use thalweg_client::admin::ConfigResource;

use crate::shared::configs::print_configs;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, print_reports};

#[derive(Debug, Args)]
pub(crate) struct Config {
    /// The group id
    group: String,
    /// Also show the keys that have their default value
    #[arg(short = 'a', long)]
    all: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Config {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let configs =
            self.connection.open().await?.admin().describe_configs(&ConfigResource::Group(self.group)).await?;
        if self.output.format.is_data() {
            return print_reports(self.output.format, configs.iter().map(ConfigView::of));
        }
        print_configs(&configs, self.all || self.output.format.is_wide())
    }
}
