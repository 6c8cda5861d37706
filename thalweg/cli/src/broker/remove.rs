//! `thalweg broker remove`.

use thalweg_admin::broker::check_registered;
use thalweg_admin::failure::Failure;
use thalweg_model::NodeId;

use super::OneBroker;
use crate::shared::output::note;

pub async fn run(broker: OneBroker) -> Result<(), Failure> {
    let admin = broker.connection.open().await?.admin();
    check_registered(&admin.placement().await?, broker.id)?;
    admin.unregister_broker(NodeId(broker.id)).await?;
    note(&format!("removed broker {}", broker.id));
    Ok(())
}
