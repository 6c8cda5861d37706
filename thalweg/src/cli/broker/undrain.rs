//! `thalweg broker undrain`.

use thalweg_client::admin::placement::Order;

use super::OneBroker;
use super::drain::known;
use crate::admin::failure::Failure;
use crate::cli::shared::output::note;

pub async fn run(broker: OneBroker) -> Result<(), Failure> {
    let admin = broker.connection.open().await?.admin();
    let report = admin.placement().await?;
    known(&report, broker.id)?;
    let is_leaving = |from: &[i32], to: &[i32]| from.contains(&broker.id) && !to.contains(&broker.id);
    if let Some(plan) = report.plan.filter(|plan| plan.steps.iter().any(|step| is_leaving(&step.from, &step.to))) {
        admin.order(&Order::End { id: plan.id, cancel: true }).await?;
        note("cancelled the remaining moves; replicas that have moved stay on their new brokers");
    }
    admin.order(&Order::Mark { broker: broker.id, cordoned: None, draining: Some(false) }).await?;
    note(&format!("broker {} accepts replicas again; to move some back, run `thalweg rebalance plan`", broker.id));
    Ok(())
}
