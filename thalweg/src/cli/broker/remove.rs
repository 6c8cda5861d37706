//! `thalweg broker remove`.

use thalweg_model::NodeId;

use super::OneBroker;
use crate::admin::broker::check_registered;
use crate::admin::failure::Failure;
use crate::cli::shared::output::note;

pub async fn run(broker: OneBroker) -> Result<(), Failure> {
    let admin = broker.connection.open().await?.admin();
    check_registered(&admin.placement().await?, broker.id)?;
    admin.unregister_broker(NodeId(broker.id)).await?;
    note(&format!("removed broker {}", broker.id));
    Ok(())
}
