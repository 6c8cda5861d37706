//! `thalweg broker cordon` and `thalweg broker uncordon`.

use thalweg_admin::broker::check_registered;
use thalweg_admin::failure::Failure;
use thalweg_client::admin::placement::Order;

use super::OneBroker;
use crate::shared::output::note;

pub(super) async fn run(broker: OneBroker, cordoned: bool) -> Result<(), Failure> {
    let admin = broker.connection.open().await?.admin();
    check_registered(&admin.placement().await?, broker.id)?;
    admin.order(&Order::Mark { broker: broker.id, cordoned: Some(cordoned), draining: None }).await?;
    let given = if cordoned { "no new replicas and keeps its current ones" } else { "new replicas again" };
    note(&format!("broker {} gets {given}", broker.id));
    Ok(())
}
