//! `thalweg quota list`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::quota::{self, DEFAULT};
use thalweg_client::admin::quota::QuotaKey;
use thalweg_common::text::shell_word;

use super::shown;
use crate::shared::connection::Connection;
use crate::shared::output::{self, Output, Table};

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    pub async fn run(self) -> Result<(), Failure> {
        let quotas = quota::list(&self.connection.open().await?.admin()).await?;
        if self.output.format.is_data() {
            return output::print_reports(self.output.format, quotas.iter().map(quota::QuotaView::of));
        }
        let mut table = Table::new(&["USER", "CLIENT-ID", "PRODUCE", "FETCH", "REQUEST-TIME"]);
        for (entity, values) in quotas {
            let names = [&entity.user, &entity.client_id]
                .map(|part| Some(part.as_ref()?.name().map_or(DEFAULT.to_owned(), shell_word)));
            let limits = QuotaKey::ALL.map(|key| Some(shown(key, *values.get(&key)?)));
            table.row(names.into_iter().chain(limits).map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect());
        }
        table.print()
    }
}
