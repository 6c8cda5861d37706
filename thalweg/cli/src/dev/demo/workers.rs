//! The shop's consumers. They outlive errors, because people stop nodes to see what happens.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;
use thalweg_client::{Acknowledge, Client, Consumer, ConsumerConfig, OffsetReset, ShareConfig, ShareConsumer};
use thalweg_node::process::stdio;

use super::records::{MAIL, ORDERS};

pub(super) async fn run(client: &Client) -> Infallible {
    tokio::select! {
        biased;
        never = repeat("consumer", async || bill(client).await) => never,
        never = repeat("mailer", async || send_mail(client).await) => never,
    }
}

async fn repeat(name: &'static str, work: impl AsyncFn() -> Result<()>) -> Infallible {
    let mut trouble = Trouble::of(name);
    loop {
        trouble.note(work().await);
        tokio::time::sleep(PAUSE).await;
    }
}

async fn bill(client: &Client) -> Result<()> {
    let mut config = ConsumerConfig::group(BILLING).offset_reset(OffsetReset::Earliest);
    // After a restart, the group would otherwise wait for the previous member's session to end.
    config.group_instance_id = Some("shop".to_owned());
    config.auto_commit = None;
    let mut consumer = Consumer::new(client, config)?;
    consumer.subscribe([ORDERS])?;
    loop {
        if consumer.poll(PAUSE).await?.is_some() {
            match consumer.commit().await {
                // The next poll joins the group again.
                Err(error) if error.code().is_some() => {}
                committed => committed?,
            }
        }
    }
}

async fn send_mail(client: &Client) -> Result<()> {
    let mut consumer = ShareConsumer::new(client, ShareConfig::new(MAILERS, [MAIL]))?;
    loop {
        for job in consumer.poll(PAUSE).await? {
            let mail = serde_json::from_slice::<Value>(job.record.value.as_deref().unwrap_or_default());
            let has_address = mail.is_ok_and(|mail| mail["to"].is_string());
            consumer.acknowledge(&job, if has_address { Acknowledge::Accept } else { Acknowledge::Reject });
        }
        consumer.commit().await?;
    }
}

/// Prints the first error of a series.
pub(super) struct Trouble {
    name: &'static str,
    is_failing: bool,
}

impl Trouble {
    pub(super) fn of(name: &'static str) -> Trouble {
        Trouble { name, is_failing: false }
    }

    pub(super) fn note(&mut self, outcome: Result<()>) {
        if let (Err(error), false) = (&outcome, self.is_failing) {
            stdio::pass_on(&format!("warning: the demo's {} will try again: {}", self.name, stdio::one_line(error)));
        }
        self.is_failing = outcome.is_err();
    }
}

pub(super) const BILLING: &str = "billing";
pub(super) const MAILERS: &str = "mailers";
const PAUSE: Duration = Duration::from_secs(2);
