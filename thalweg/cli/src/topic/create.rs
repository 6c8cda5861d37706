//! `thalweg topic create`.

use clap::Args;
use thalweg_admin::configs::{setting, unit_warning};
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::change;
use thalweg_client::NewTopic;
use thalweg_model::ErrorCode;

use crate::shared::configs::warn_if_ignored;
use crate::shared::connection::Connection;
use crate::shared::output::{Format, Output, Table, note, print_report};

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Names: 1 to 249 of a-z, A-Z, 0-9, '.', '_', '-'
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Number of partitions [default: the cluster's num.partitions]
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replication factor [default: the cluster's]
    #[arg(short, long, visible_alias = "replication-factor", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// A setting such as retention.ms=7d; may be repeated
    #[arg(short = 'c', long = "config", visible_alias = "topic-config", alias = "add-config", value_parser = setting, value_name = "KEY=VALUE")]
    configs: Vec<(String, String)>,
    /// Succeed if the topic already exists
    #[arg(long)]
    if_not_exists: bool,
    /// Validate the request and change nothing
    #[arg(short = 'd', long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Create {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let mut table = Table::new(&["TOPIC", "PARTITIONS", "REPLICAS", "ID"]);
        let (mut created, mut warnings) = (Vec::new(), Vec::new());
        for name in &self.topics {
            let wanted = NewTopic {
                partition_count: self.partitions,
                replication_factor: self.replicas,
                configs: self.configs.iter().cloned().collect(),
                validate_only: self.dry_run,
                ..NewTopic::new(name)
            };
            let topic = match change::create(&admin, &wanted).await {
                Err(failure) if self.if_not_exists && failure.error_code() == Some(ErrorCode::TopicAlreadyExists) => {
                    note(&format!("topic {name} exists already"));
                    change::difference_warning(&admin, &wanted).await.iter().for_each(|warning| note(warning));
                    continue;
                }
                result => result?,
            };
            for warning in change::creation_notes(&admin, &wanted).await {
                if !warnings.contains(&warning) {
                    warnings.push(warning);
                }
            }
            let text = |count: Option<String>| count.unwrap_or_else(|| "-".to_owned());
            table.row(vec![
                name.clone(),
                text(topic.partitions.map(|count| count.to_string())),
                text(topic.replicas.map(|factor| factor.to_string())),
                topic.id.clone(),
            ]);
            created.push(topic);
        }
        self.configs.iter().for_each(|(key, value)| warn_if_ignored(key, value));
        self.configs.iter().filter_map(|(key, value)| unit_warning((key, value))).for_each(|warning| note(&warning));
        warnings.iter().for_each(|warning| note(warning));
        if self.dry_run {
            note("nothing was created: --dry-run");
        }
        match self.output.format {
            Format::Json | Format::Yaml => print_report(self.output.format, &created),
            Format::Table | Format::Wide if created.is_empty() => Ok(()),
            Format::Table | Format::Wide => table.print(),
        }
    }
}
