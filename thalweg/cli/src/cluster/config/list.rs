//! `thalweg cluster config list`.

use clap::Args;
use thalweg_admin::broker::config;
use thalweg_admin::configs::config_value;
use thalweg_admin::failure::Failure;

use crate::shared::configs::print_configs;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, print_value};

#[derive(Debug, Args)]
pub struct List {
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
    pub async fn run(self) -> Result<(), Failure> {
        let configs = config::list(&self.connection.open().await?, self.broker).await?;
        if self.output.format.is_data() {
            return print_value(self.output.format, &configs.iter().map(config_value).collect());
        }
        print_configs(&configs, self.all || self.output.format.is_wide())
    }
}
