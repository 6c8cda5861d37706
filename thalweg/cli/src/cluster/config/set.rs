//! `thalweg cluster config set`.

use clap::Args;
use thalweg_admin::broker::config;
use thalweg_admin::configs::setting;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::losses;
use thalweg_client::admin::ConfigChange;

use crate::shared::configs::Changes;
use crate::shared::connection::Connection;
use crate::shared::output::note;
use crate::shared::preview::Preview;

#[derive(Debug, Args)]
pub(crate) struct Set {
    /// Settings such as log.retention.ms=7d, or one KEY and its VALUE
    #[arg(value_name = "KEY=VALUE", group = "Changes", allow_negative_numbers = true)]
    pairs: Vec<String>,
    #[command(flatten)]
    changes: Changes,
    /// Change only this broker [default: all brokers]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    #[command(flatten)]
    preview: Preview,
    #[command(flatten)]
    connection: Connection,
}

impl Set {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let mut changes = self.changes.list();
        let pairs = match &self.pairs[..] {
            [key, value] if !key.contains('=') => vec![format!("{key}={value}")],
            pairs => pairs.to_vec(),
        };
        for pair in pairs {
            let (key, value) = setting(&pair).map_err(Failure::usage)?;
            changes.push(ConfigChange::Set(key, value));
        }
        let client = self.connection.open().await?;
        let mut lost = Vec::new();
        if self.preview.is_wanted() && losses::concerns_defaults(&changes) {
            config::change(&client, self.broker, &changes, true).await?;
            lost = losses::of_defaults(&client, self.broker, &changes).await?;
            self.preview.show(&lost)?;
        }
        config::change(&client, self.broker, &changes, self.preview.dry_run).await?.iter().for_each(|line| note(line));
        self.preview.report(&lost)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        set: Set,
    }

    #[test]
    fn a_key_and_its_value_are_a_change_as_flags_are() {
        let set = |line: &str| Line::try_parse_from(line.split(' ')).map(|line| line.set);
        assert_eq!(set("x coordinators 3").unwrap().pairs, ["coordinators", "3"]);
        assert_eq!(set("x --set a=b").unwrap().changes.list().len(), 1);
        assert!(setting("coordinators").is_err() && set("x").is_err());
    }
}
