//! `thalweg link retry`.

use clap::Args;
use serde::de::IgnoredAny;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::order;
use thalweg_admin::link::status::LinkStatus;
use thalweg_inspect::link::LinkOrder;

use super::patterns::TopicChoice;
use crate::shared::connection::Connection;
use crate::shared::output::{note, with_notes};

#[derive(Debug, Args)]
pub(crate) struct Retry {
    name: String,
    #[command(flatten)]
    topics: TopicChoice,
    #[command(flatten)]
    connection: Connection,
}

impl Retry {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (is_chosen, client, name) = (self.topics.matcher()?, self.connection.open().await?, self.name);
        let status = with_notes(async |notes| LinkStatus::fetch(&client, &name, notes).await).await?;
        let failed = status.topics.iter().filter(|topic| topic.has_failed() && is_chosen(&topic.stored.name));
        let topics: Vec<String> = failed.map(|topic| topic.stored.name.clone()).collect();
        let count = topics.len();
        order::<IgnoredAny>(&client, &LinkOrder::Retry { name: name.clone(), topics }).await?;
        note(&format!("link {name} tries {count} failed topic(s) again; see `thalweg link status {name}`"));
        Ok(())
    }
}
