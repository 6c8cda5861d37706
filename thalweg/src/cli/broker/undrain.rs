//! `thalweg broker undrain`.

use super::OneBroker;
use crate::admin::broker::drain;
use crate::admin::failure::Failure;
use crate::cli::shared::output::with_notes;

pub async fn run(broker: OneBroker) -> Result<(), Failure> {
    let admin = broker.connection.open().await?.admin();
    with_notes(async |notes| drain::stop(&admin, broker.id, notes).await).await
}
