//! `thalweg quota`: limits on the throughput and request time of clients.

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_client::admin::quota::{EntityName, QuotaEntity, QuotaKey};

use crate::admin::failure::Failure;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::{self, Output, Table};
use crate::common::text::shell_word;

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Set limits, which each broker enforces separately; other limits of the quota stay
    Set(Set),
    /// List quotas
    List(List),
    /// Delete a quota, or only the named limits
    Delete(Delete),
}

pub async fn run(command: QuotaCommand) -> Result<(), Failure> {
    match command {
        QuotaCommand::Set(verb) => verb.run().await,
        QuotaCommand::List(verb) => verb.run().await,
        QuotaCommand::Delete(verb) => verb.run().await,
    }
}

#[derive(Debug, Args)]
#[group(required = true)]
struct Entity {
    /// This user; clients without a login are ANONYMOUS
    #[arg(long, value_name = "NAME", conflicts_with = "default_user")]
    user: Option<String>,
    /// Each user that has no quota of its own
    #[arg(long)]
    default_user: bool,
    /// Clients with this client.id
    #[arg(long, value_name = "ID", conflicts_with = "default_client_id")]
    client_id: Option<String>,
    /// Each client id that has no quota of its own
    #[arg(long)]
    default_client_id: bool,
}

impl Entity {
    fn checked(&self) -> Result<QuotaEntity, Failure> {
        let name = |name: &Option<String>, is_default: bool| {
            name.clone().map(EntityName::Named).or(is_default.then_some(EntityName::Default))
        };
        let entity = QuotaEntity {
            user: name(&self.user, self.default_user),
            client_id: name(&self.client_id, self.default_client_id),
        };
        entity.check().map_err(Failure::usage)?;
        Ok(entity)
    }
}

#[derive(Debug, Args)]
pub struct Set {
    #[command(flatten)]
    entity: Entity,
    #[command(flatten)]
    limits: Limits,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
#[group(required = true)]
struct Limits {
    /// Bytes produced per second, such as 10MiB
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    produce: Option<f64>,
    /// Bytes fetched per second
    #[arg(long, value_name = "SIZE", value_parser = byte_rate)]
    fetch: Option<f64>,
    /// Time spent on requests, in percent of one thread
    #[arg(long, value_name = "PERCENT", value_parser = percentage)]
    request_time: Option<f64>,
}

impl Set {
    async fn run(self) -> Result<(), Failure> {
        let entity = self.entity.checked()?;
        if self.entity.user.as_ref().is_some_and(|user| user.starts_with("User:")) {
            return Err(Failure::usage("--user takes the name without User:"));
        }
        if entity.parts().any(|(_, name)| matches!(name, Some("*" | DEFAULT))) {
            return Err(Failure::usage("quotas have no wildcards; use --default-user or --default-client-id"));
        }
        let values = [self.limits.produce, self.limits.fetch, self.limits.request_time];
        let changes: Vec<_> = QuotaKey::ALL.into_iter().zip(values).filter(|(_, value)| value.is_some()).collect();
        self.connection.open().await?.admin().alter_quota(&entity, &changes).await?;
        output::note(&format!("set the quota of {entity}"));
        Ok(())
    }
}

fn byte_rate(text: &str) -> Result<f64, &'static str> {
    let bytes =
        crate::common::values::bytes::<u64>(text.strip_suffix("/s").unwrap_or(text)).ok().map(|bytes| bytes as f64);
    bytes
        .filter(|bytes| QuotaKey::ProducerByteRate.check(*bytes).is_ok())
        .ok_or("expected a size above 0, such as 10MiB")
}

fn percentage(text: &str) -> Result<f64, &'static str> {
    let percent = text.strip_suffix('%').unwrap_or(text).trim().parse().ok();
    percent.filter(|percent| QuotaKey::RequestPercentage.check(*percent).is_ok()).ok_or("expected a number above 0")
}

#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl List {
    async fn run(self) -> Result<(), Failure> {
        let quotas = self.connection.open().await?.admin().quotas().await?;
        // Descending order is the order of precedence.
        let quotas = quotas.iter().rev();
        if self.output.format.is_data() {
            let entries = quotas.map(|(entity, values)| {
                let parts: Value = entity.parts().collect();
                let values = values.iter().map(|(key, value)| match key {
                    QuotaKey::RequestPercentage => (key.name(), json!(value)),
                    QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => (key.name(), json!(*value as u64)),
                });
                values.chain([("entity", parts)]).collect::<Value>()
            });
            return output::print_value(self.output.format, &entries.collect());
        }
        let mut table = Table::new(&["USER", "CLIENT-ID", "PRODUCE", "FETCH", "REQUEST-TIME"]);
        for (entity, values) in quotas {
            let names = [&entity.user, &entity.client_id]
                .map(|part| Some(part.as_ref()?.name().map_or(DEFAULT.to_owned(), shell_word)));
            let limits = QuotaKey::ALL.map(|key| Some(shown(key, *values.get(&key)?)));
            table.row(names.into_iter().chain(limits).map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect());
        }
        table.print()
    }
}

fn shown(key: QuotaKey, value: f64) -> String {
    if key == QuotaKey::RequestPercentage { format!("{value}%") } else { format!("{}/s", output::bytes(value as u64)) }
}

#[derive(Debug, Args)]
pub struct Delete {
    #[command(flatten)]
    entity: Entity,
    /// The limit on produced bytes
    #[arg(long)]
    produce: bool,
    /// The limit on fetched bytes
    #[arg(long)]
    fetch: bool,
    /// The limit on request time
    #[arg(long)]
    request_time: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    async fn run(self) -> Result<(), Failure> {
        let entity = self.entity.checked()?;
        let admin = self.connection.open().await?.admin();
        let mut values = admin.quotas().await?.remove(&entity).unwrap_or_default();
        let flags = QuotaKey::ALL.into_iter().zip([self.produce, self.fetch, self.request_time]);
        let named: Vec<QuotaKey> = flags.filter_map(|(key, is_named)| is_named.then_some(key)).collect();
        values.retain(|key, _| named.is_empty() || named.contains(key));
        if values.is_empty() {
            let list = self.connection.commands().line("quota list");
            return Err(Failure::not_found(format!("there is no such quota for {entity}; see {list}")));
        }
        admin.alter_quota(&entity, &values.keys().map(|key| (*key, None)).collect::<Vec<_>>()).await?;
        for (key, value) in values {
            output::note(&format!("deleted {}={value} of {entity}", key.name()));
        }
        Ok(())
    }
}

const DEFAULT: &str = "<default>";
