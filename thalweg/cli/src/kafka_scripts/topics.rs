//! `kafka-topics`.

use clap::{ArgGroup, Args};
use thalweg_admin::configs::setting;
use thalweg_admin::failure::Failure;
use thalweg_admin::selection::is_deleted;
use thalweg_admin::topic::deleted::ways_back;
use thalweg_admin::topic::losses::growth;
use thalweg_client::admin::{Admin, ConfigEntry, ConfigResource, ConfigSource};
use thalweg_client::{ClientError, NewTopic, PartitionInfo, TopicInfo};
use thalweg_model::{ErrorCode, MinIsr, NodeId};

use super::print_line;
use super::target::Target;
use crate::shared::output::note;
use crate::shared::patterns::matcher;

/// Lists, creates, describes, grows or deletes topics
#[derive(Args)]
#[command(group(ArgGroup::new("action").required(true)))]
pub(super) struct Topics {
    #[command(flatten)]
    target: Target,
    #[arg(long, group = "action")]
    list: bool,
    #[arg(long, group = "action", requires = "topic")]
    create: bool,
    #[arg(long, group = "action")]
    describe: bool,
    #[arg(long, group = "action", requires = "topic", requires = "partitions")]
    alter: bool,
    #[arg(long, group = "action", requires = "topic")]
    delete: bool,
    /// A name for --create, and otherwise a regular expression
    #[arg(long)]
    topic: Option<String>,
    #[arg(long, conflicts_with_all = ["list", "describe", "delete"], value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    #[arg(long, conflicts_with_all = NOT_CREATE, value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// The brokers of each partition, as in 1:2,2:3
    #[arg(long, conflicts_with_all = NOT_CREATE, conflicts_with_all = ["partitions", "replication_factor"])]
    #[arg(value_name = "BROKERS", value_delimiter = ',', value_parser = replicas)]
    replica_assignment: Vec<Replicas>,
    #[arg(long, conflicts_with_all = NOT_CREATE, value_parser = setting, value_name = "KEY=VALUE")]
    config: Vec<(String, String)>,
    #[arg(long, conflicts_with_all = NOT_CREATE)]
    if_not_exists: bool,
    #[arg(long, conflicts_with_all = ["list", "create"], requires = "topic")]
    if_exists: bool,
    #[arg(long, conflicts_with_all = ["create", "alter", "delete"])]
    exclude_internal: bool,
    /// Describe only the partitions that have a replica out of sync
    #[arg(long, conflicts_with_all = NOT_DESCRIBE)]
    under_replicated_partitions: bool,
    /// Describe only the partitions without a leader
    #[arg(long, conflicts_with_all = NOT_DESCRIBE)]
    unavailable_partitions: bool,
    /// Describe only the partitions that have too few in-sync replicas for acks=all
    #[arg(long, conflicts_with_all = NOT_DESCRIBE)]
    under_min_isr_partitions: bool,
    /// Describe only the topics that have configurations, without their partitions
    #[arg(long, conflicts_with_all = NOT_DESCRIBE)]
    #[arg(conflicts_with_all = ["under_replicated_partitions", "unavailable_partitions", "under_min_isr_partitions"])]
    topics_with_overrides: bool,
}

/// Those of one partition.
type Replicas = Vec<NodeId>;

impl Topics {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Err(failure) = self.execute().await else { return Ok(()) };
        if failure.message().is_empty() {
            return Err(failure);
        }
        // Kafka writes this to standard output, where scripts look for it.
        print_line(&format!("Error while executing topic command : {}", failure.message()))?;
        Err(Failure::failed(""))
    }

    async fn execute(&self) -> Result<(), Failure> {
        let client = self.target.connect().await?;
        let admin = client.admin();
        if let (true, Some(name)) = (self.create, &self.topic) {
            return self.create(&admin, name).await;
        }

        let topics = self.matching(&admin).await?;
        if self.list {
            return print_line(&topics.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>().join("\n"));
        }
        if let Some(pattern) = self.topic.as_ref().filter(|_| topics.is_empty() && !self.if_exists) {
            return Err(Failure::failed(format!("Topic '{pattern}' does not exist as expected")));
        }
        if self.describe {
            return self.describe(&admin, &topics).await;
        }
        let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
        let Some(count) = self.partitions else {
            let deleted = admin.delete_topics(&Vec::from_iter(names.iter().map(String::as_str))).await;
            let ids = topics.iter().map(|topic| topic.id.to_string());
            ways_back(&admin, &ids.collect()).await.iter().for_each(|line| note(line));
            return Failure::all(deleted.into_iter().filter(|result| !result.as_ref().is_err_and(is_deleted)))
                .map(drop);
        };
        let results = admin.grow_topics(&Vec::from_iter(names.iter().map(|name| (name.as_str(), count))), false).await;
        let grown =
            Vec::from_iter(names.into_iter().zip(&results).filter(|(_, result)| result.is_ok()).map(|(name, _)| name));
        growth::compacted_warnings(&admin, &grown).await.iter().for_each(|warning| note(warning));
        Failure::all(results).map(drop)
    }

    async fn describe(&self, admin: &Admin, topics: &[TopicInfo]) -> Result<(), Failure> {
        let described = topics.iter().filter(|_| !self.has_filter() || self.under_min_isr_partitions);
        let resources = Vec::from_iter(described.map(|topic| ConfigResource::Topic(topic.name.clone())));
        let mut settings = admin.describe_resources(&resources, false).await?.into_iter();
        for topic in topics {
            let configs = match settings.next().transpose() {
                Err(error) if is_deleted(&error) => continue,
                settings => settings?.into_iter().flatten().map(|(entry, _)| entry).collect(),
            };
            self.description(topic, configs).iter().try_for_each(|line| print_line(line))?;
        }
        Ok(())
    }

    fn has_filter(&self) -> bool {
        self.under_replicated_partitions || self.unavailable_partitions || self.under_min_isr_partitions
    }

    fn description(&self, topic: &TopicInfo, mut configs: Vec<ConfigEntry>) -> Vec<String> {
        let has_filter = self.has_filter();
        let min_isr = configs.iter().find_map(thalweg_admin::topic::min_isr::of_entry).unwrap_or(MinIsr::Set(1));
        configs.retain(|entry| entry.source != ConfigSource::Default);
        if self.topics_with_overrides {
            return Vec::from_iter((!configs.is_empty()).then(|| topic_line(topic, configs)));
        }

        let partitions = topic.partitions.iter().filter(|one| !has_filter || self.is_reported(one, min_isr));
        let heading = (!has_filter).then(|| topic_line(topic, configs));
        heading.into_iter().chain(partitions.map(|one| partition_line(&topic.name, one))).collect()
    }

    fn is_reported(&self, partition: &PartitionInfo, min_isr: MinIsr) -> bool {
        let PartitionInfo { leader, replicas, isr, .. } = partition;
        (self.under_replicated_partitions && isr.len() < replicas.len())
            || (self.unavailable_partitions && leader.is_none())
            || (self.under_min_isr_partitions && (leader.is_none() || isr.len() < min_isr.of(replicas.len())))
    }

    async fn create(&self, admin: &Admin, name: &str) -> Result<(), Failure> {
        let topic = NewTopic {
            partition_count: self.partitions,
            replication_factor: self.replication_factor,
            configs: self.config.iter().cloned().collect(),
            ..NewTopic::new(name)
        };
        match admin.create_topic_on(&topic, &self.replica_assignment).await {
            Ok(_) => print_line(&format!("Created topic {name}.")),
            Err(ClientError::Broker { code: ErrorCode::TopicAlreadyExists, .. }) if self.if_not_exists => Ok(()),
            Err(ClientError::Broker { code: ErrorCode::TopicAlreadyExists, .. }) => {
                Err(Failure::failed(format!("Topic '{name}' already exists.")))
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn matching(&self, admin: &Admin) -> Result<Vec<TopicInfo>, Failure> {
        // Kafka's rules for a filter: a comma separates alternatives, and spaces and outer quotes are dropped.
        let pattern = self.topic.as_deref().unwrap_or(".*").replace(',', "|").replace(' ', "");
        let matches = matcher(&[pattern.trim_matches(['"', '\'']).to_owned()])?;
        let topics = admin.topics().await?.into_values();
        Ok(topics.filter(|topic| matches(&topic.name) && !(topic.is_internal && self.exclude_internal)).collect())
    }
}

fn topic_line(topic: &TopicInfo, configs: Vec<ConfigEntry>) -> String {
    let configs = configs.into_iter().map(|entry| format!("{}={}", entry.name, entry.value.unwrap_or_default()));
    format!(
        "Topic: {}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {}\tConfigs: {}",
        topic.name,
        topic.id,
        topic.partition_count(),
        topic.partitions.first().map_or(0, |partition| partition.replicas.len()),
        Vec::from_iter(configs).join(",")
    )
}

fn replicas(text: &str) -> Result<Replicas, &'static str> {
    let node = |id: &str| id.trim().parse().map(NodeId).map_err(|_| "expected broker ids, as in 1:2,2:3");
    text.split(':').map(node).collect()
}

fn partition_line(topic: &str, partition: &PartitionInfo) -> String {
    let ids = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let leader = partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string());
    let (index, replicas, isr) = (partition.index, ids(&partition.replicas), ids(&partition.isr));
    format!("\tTopic: {topic}\tPartition: {index}\tLeader: {leader}\tReplicas: {replicas}\tIsr: {isr}")
}

const NOT_DESCRIBE: [&str; 4] = ["list", "create", "alter", "delete"];
const NOT_CREATE: [&str; 4] = ["list", "describe", "alter", "delete"];

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};
    use thalweg_model::LeaderEpoch;

    use super::*;

    #[test]
    fn a_filter_reports_only_its_partitions() {
        let partition = |leader: Option<i32>, isr: &[i32]| PartitionInfo {
            index: 0,
            leader: leader.map(NodeId),
            leader_epoch: LeaderEpoch(0),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: isr.iter().copied().map(NodeId).collect(),
            offline: Vec::new(),
        };
        let partitions = [partition(Some(1), &[1, 2]), partition(Some(1), &[1]), partition(None, &[1])];
        for (flag, min_isr, expected) in [
            ("--under-replicated-partitions", 1, [false, true, true]),
            ("--unavailable-partitions", 2, [false, false, true]),
            ("--under-min-isr-partitions", 1, [false, false, true]),
            ("--under-min-isr-partitions", 3, [false, true, true]),
        ] {
            let words = ["script", "--bootstrap-server=a", "--describe", flag];
            let matches = Topics::augment_args(Command::new("script")).try_get_matches_from(words).unwrap();
            let script = Topics::from_arg_matches(&matches).unwrap();
            assert_eq!(
                partitions.each_ref().map(|one| script.is_reported(one, MinIsr::Set(min_isr))),
                expected,
                "{flag}"
            );
        }
    }
}
