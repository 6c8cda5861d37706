//! `thalweg broker undrain`.

use clap::Args;
use thalweg_admin::broker::drain;
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::log_dirs;

use super::OneBroker;
use crate::shared::output::{note, with_notes};

#[derive(Debug, Args)]
pub(crate) struct Undrain {
    #[command(flatten)]
    broker: OneBroker,
    /// Stop draining this log directory of the broker
    #[arg(long, value_name = "PATH")]
    log_dir: Option<String>,
}

pub(super) async fn run(Undrain { broker, log_dir }: Undrain) -> Result<(), Failure> {
    let admin = broker.connection.open().await?.admin();
    let Some(path) = log_dir else {
        return with_notes(async |notes| drain::stop(&admin, broker.id, notes).await).await;
    };
    log_dirs::set_draining(&admin, broker.id, &path, false).await?;
    note(&format!("{path} accepts replicas again; to move some back, run `thalweg rebalance plan`"));
    Ok(())
}
