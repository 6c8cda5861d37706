//! `thalweg pod idle`.

use crate::admin::failure::Failure;
use crate::cli::shared::output::note;
use crate::cli::shared::stop::Stop;

pub async fn run() -> Result<(), Failure> {
    let mut stop = Stop::listen().map_err(|error| Failure::failed(format!("cannot listen for signals: {error}")))?;
    note("the node is stopped for maintenance");
    stop.asked().await;
    Ok(())
}
