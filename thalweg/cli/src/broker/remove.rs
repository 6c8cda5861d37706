//! `thalweg broker remove`.

use clap::Args;
use thalweg_admin::broker::check_registered;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::deleted::last_copies;
use thalweg_model::NodeId;

use super::OneBroker;
use crate::shared::confirm::Confirm;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct Remove {
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    broker: OneBroker,
}

pub(super) async fn run(Remove { confirm, broker }: Remove) -> Result<(), Failure> {
    let client = broker.connection.open().await?;
    let admin = client.admin();
    check_registered(&admin.placement().await?, broker.id)?;
    last_copies(&client, &[broker.id]).await.iter().for_each(|warning| note(warning));
    confirm
        .ask_if_typed(&[format!("This unregisters broker {} and revokes any certificates that it has.", broker.id)])?;
    admin.unregister_broker(NodeId(broker.id)).await?;
    note(&format!("removed broker {}", broker.id));
    Ok(())
}
