//! `thalweg cluster accept-clocks`.

use std::time::Duration;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::health::clocks::describe;
use thalweg_node::clock_watch::document;
use thalweg_proto::v1::clocks_client::ClocksClient;
use thalweg_proto::v1::{self, AcceptClocksRequest};
use tokio::time::{Instant, sleep};

use crate::shared::confirm::Confirm;
use crate::shared::connection::coordinators::{Connect, Coordinators, with_timeout};
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct AcceptClocks {
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connect: Connect,
}

impl AcceptClocks {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let coordinators = self.connect.find().await?;
        let doubts = accept(&coordinators, &[]).await?;
        if doubts.is_empty() {
            note("every node that runs trusts its clock");
            return Ok(());
        }
        if let Some(doubt) = doubts.iter().find(|doubt| doubt.cause() == v1::ClockStanding::Disagrees) {
            return Err(Failure::failed(format!("{}; correct the wrong clock first", describe(&document(*doubt)))));
        }
        doubts.iter().for_each(|doubt| note(&describe(&document(*doubt))));
        note("If these clocks are ahead, records, offsets and transactional ids will be deleted too early.");
        self.confirm.ask()?;
        let deadline = Instant::now() + WAIT_MAX;
        while let Some(doubt) = accept(&coordinators, &doubts).await?.first() {
            if Instant::now() > deadline {
                return Err(Failure::failed(format!("{}; run this command again", describe(&document(*doubt)))));
            }
            sleep(POLL_INTERVAL).await;
        }
        note("the clocks are accepted");
        Ok(())
    }
}

/// Returns the clocks that are still in doubt.
async fn accept(coordinators: &Coordinators, doubts: &[v1::ClockDoubt]) -> Result<Vec<v1::ClockDoubt>, Failure> {
    let call = |channel| async move {
        ClocksClient::new(channel).accept_clocks(with_timeout(AcceptClocksRequest { doubts: doubts.to_vec() })).await
    };
    Ok(coordinators.call(call).await?.doubts)
}

const WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(300);
