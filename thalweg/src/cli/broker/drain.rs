//! `thalweg broker drain`.

use clap::Args;
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::{Order, PlacementReport};
use thalweg_coordinator::planner::Goals;

use crate::admin::failure::Failure;
use crate::admin::rebalance::plan::made;
use crate::admin::rebalance::situation::Situation;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;
use crate::cli::shared::watch_plan::watch;

#[derive(Debug, Args)]
pub struct Drain {
    #[arg(value_name = "BROKER")]
    id: i32,
    /// Return as soon as the moves have started
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Drain {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        known(&admin.placement().await?, self.id)?;
        admin.order(&Order::Mark { broker: self.id, cordoned: None, draining: Some(true) }).await?;
        note(&format!("broker {} is draining and gets no new replicas", self.id));
        let situation = Situation::look(&admin, false).await?;
        let made = made(&situation, Goals::NONE, 0);
        if !made.steps.is_empty() {
            admin.order(&Order::Start { steps: made.steps.clone() }).await?;
            note(&format!("started {} move(s); they continue if this command is interrupted", made.steps.len()));
            if self.no_wait {
                return Ok(());
            }
            watch(&admin, &made.steps).await?;
        }
        made.stuck.iter().for_each(|stuck| note(stuck));
        self.conclude(&admin).await
    }

    /// Done only if nothing is left; says what is.
    async fn conclude(&self, admin: &Admin) -> Result<(), Failure> {
        let report = admin.placement().await?;
        let (mut left, mut last) = (Vec::new(), Vec::new());
        for topic in &report.topics {
            for (index, partition) in (0..).zip(&topic.partitions) {
                if partition.isr == [self.id] {
                    last.push(format!("{}-{index}", topic.name));
                } else if partition.replicas.contains(&self.id) {
                    left.push(format!("{}-{index}", topic.name));
                }
            }
        }
        if last.is_empty() && left.is_empty() {
            note(&format!(
                "broker {id} holds no replicas; stop it, then unregister it with `thalweg broker remove {id}`",
                id = self.id
            ));
            return Ok(());
        }
        if !last.is_empty() {
            note(&format!("broker {} holds the last in-sync copy of {}; do not stop it", self.id, some(&last)));
        }
        if !left.is_empty() {
            note(&format!("broker {} still holds {}", self.id, some(&left)));
        }
        Err(Failure::failed(format!(
            "broker {id} is not empty; start or uncordon brokers that can take the rest and type `thalweg broker drain {id}` again, or \
             `thalweg broker undrain {id}`",
            id = self.id
        )))
    }
}

/// The first few names.
fn some(names: &[String]) -> String {
    let shown = names.iter().take(10).map(String::as_str).collect::<Vec<_>>().join(", ");
    if names.len() > 10 { format!("{shown} and {} more", names.len() - 10) } else { shown }
}

pub fn known(report: &PlacementReport, id: i32) -> Result<(), Failure> {
    if report.brokers.iter().any(|broker| broker.id == id) {
        return Ok(());
    }
    let ids: Vec<String> = report.brokers.iter().map(|broker| broker.id.to_string()).collect();
    Err(Failure::not_found(format!("there is no broker {id}; the cluster has {}", ids.join(", "))))
}
