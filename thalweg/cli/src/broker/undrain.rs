//! `thalweg broker undrain`.

use thalweg_admin::broker::drain;
use thalweg_admin::failure::Failure;

use super::OneBroker;
use crate::shared::output::with_notes;

pub(super) async fn run(broker: OneBroker) -> Result<(), Failure> {
    let admin = broker.connection.open().await?.admin();
    with_notes(async |notes| drain::stop(&admin, broker.id, notes).await).await
}
