//! `thalweg pod idle`.

use thalweg_admin::failure::Failure;

use crate::shared::output::note;
use crate::shared::stop::Stop;

pub(super) async fn run() -> Result<(), Failure> {
    let mut stop = Stop::listen().map_err(|error| Failure::failed(format!("cannot listen for signals: {error}")))?;
    note("the node is stopped for maintenance");
    stop.asked().await;
    Ok(())
}
