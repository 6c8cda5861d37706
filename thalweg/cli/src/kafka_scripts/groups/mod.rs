//! `kafka-consumer-groups`.

mod describe;
mod reset;

use std::time::Duration;

use clap::{ArgGroup, Args};
use thalweg_admin::failure::{Failure, FailureKind};
use thalweg_admin::group;
use thalweg_admin::selection::{Selection, existing};
use thalweg_client::Client;
use thalweg_client::admin::{Admin, ByGroup, GroupDetails, GroupKind, GroupListing};
use thalweg_model::ErrorCode;

use self::describe::Offsets;
use self::reset::Reset;
use super::target::Target;
use super::{print_line, table};

/// Lists, describes or deletes consumer groups, and resets or deletes their offsets
#[derive(Args)]
#[command(group(ArgGroup::new("action").required(true)), group(ArgGroup::new("which")), group(ArgGroup::new("scope")))]
pub(super) struct Groups {
    #[command(flatten)]
    target: Target,
    /// How long to wait for a broker
    #[arg(long, value_name = "MS", default_value_t = 60_000)]
    timeout: u32,
    #[arg(long, group = "action", conflicts_with_all = ["group", "topic", "all_topics", "Reset"])]
    list: bool,
    #[arg(long, group = "action", requires = "which", conflicts_with_all = ["topic", "Reset"])]
    describe: bool,
    #[arg(long, group = "action", requires = "which", conflicts_with_all = ["scope", "Reset"])]
    delete: bool,
    #[arg(long, group = "action", requires = "which", requires = "scope", requires = "position")]
    reset_offsets: bool,
    #[arg(long, group = "action", requires = "group", requires = "topic", conflicts_with_all = ["all_groups", "all_topics", "Reset"])]
    delete_offsets: bool,
    #[arg(long, group = "which")]
    group: Vec<String>,
    #[arg(long, group = "which")]
    all_groups: bool,
    /// A topic, or topic:partition,partition
    #[arg(long, group = "scope")]
    topic: Vec<Selection>,
    /// Each partition in which the group has an offset
    #[arg(long, group = "scope")]
    all_topics: bool,
    /// Describe the offsets and the lag, which is the default
    #[arg(long, conflicts_with_all = NOT_DESCRIBE, conflicts_with_all = ["members", "state"])]
    offsets: bool,
    /// Describe the members
    #[arg(long, conflicts_with_all = NOT_DESCRIBE, conflicts_with = "state")]
    members: bool,
    /// Describe or list the state; with a value, list only the groups in these states
    #[arg(long, value_name = "STATES", num_args = 0.., value_delimiter = ',', ignore_case = true, value_parser = STATES)]
    #[arg(conflicts_with_all = ["delete", "reset_offsets", "delete_offsets"])]
    state: Option<Vec<String>>,
    /// List the type; with a value, only the groups of these types
    #[arg(long = "type", value_name = "TYPES", num_args = 0.., value_delimiter = ',', ignore_case = true, value_parser = ["classic", "consumer"])]
    #[arg(conflicts_with_all = ["describe", "delete", "reset_offsets", "delete_offsets"])]
    kind: Option<Vec<String>>,
    /// Describe the epochs and assignments too
    #[arg(long, conflicts_with_all = NOT_DESCRIBE, conflicts_with = "state")]
    verbose: bool,
    #[command(flatten)]
    reset: Reset,
}

impl Groups {
    pub(super) async fn run(self) -> Result<(), Failure> {
        if self.describe && self.state.as_ref().is_some_and(|states| !states.is_empty()) {
            return Err(Failure::usage("--state takes a value only with --list"));
        }
        let client = self.target.connect_within(Duration::from_millis(self.timeout.into())).await?;
        let admin = client.admin();
        if self.list {
            return self.list(consumer_groups(&admin).await?);
        }

        let ids = match self.all_groups {
            true => consumer_groups(&admin).await?.into_iter().map(|group| group.group_id).collect(),
            false => self.group.clone(),
        };
        let details = admin.details_of_groups(if self.delete { &[] } else { &ids }).await;
        let mut offsets = Offsets::default();
        if self.describe && !self.members && self.state.is_none() {
            let groups = details.values().flatten().filter(|group| is_consumer_group(group));
            offsets = Offsets::read(&client, &Vec::from_iter(groups.map(|group| &group.description))).await?;
        }

        // All groups of a reset share one table.
        let (mut moved, mut outcomes) = (Vec::new(), Vec::new());
        if self.delete {
            outcomes.extend(group::delete(&admin, &ids, false).await.into_iter().map(|outcome| outcome.map(drop)));
        } else if self.reset_offsets {
            let groups = Vec::from_iter(ids.iter().map(|id| (id, consumer_group(id, details[id].clone()))));
            let results = self.reset.run(&client, &groups, &self.topic).await;
            outcomes.extend(results.into_iter().map(|rows| rows.map(|rows| moved.extend(rows))));
        } else {
            for id in &ids {
                match self.run_for(&client, id, &details, &offsets).await {
                    Err(failure) if failure.kind() == FailureKind::OutputClosed => return Err(failure),
                    outcome => outcomes.push(outcome),
                }
            }
        }
        let (mut done, mut failed) = (Vec::new(), Vec::new());
        for (id, outcome) in ids.iter().zip(outcomes) {
            match outcome {
                Ok(()) => done.push(format!("'{id}'")),
                Err(failure) => failed.push(failure),
            }
        }

        if self.reset_offsets && !done.is_empty() {
            self.reset.print(&moved, self.group.len() == 1)?;
        } else if self.delete && failed.is_empty() {
            print_line(&format!("Deletion of requested consumer groups ({}) was successful.", done.join(", ")))?;
        } else if self.delete && !done.is_empty() {
            print_line(&format!("\nThese consumer groups were deleted successfully: {}", done.join(", ")))?;
        }
        // Kafka writes these to standard output, where scripts look for them.
        failed.iter().try_for_each(|failure| print_line(&format!("\nError: {}", failure.message())))?;
        if failed.is_empty() { Ok(()) } else { Err(Failure::failed("")) }
    }

    /// Describes a group, or deletes its offsets.
    async fn run_for(
        &self,
        client: &Client,
        id: &str,
        details: &ByGroup<GroupDetails>,
        offsets: &Offsets,
    ) -> Result<(), Failure> {
        let group = consumer_group(id, details[id].clone())?;
        let group = group.ok_or_else(|| Failure::not_found(format!("Consumer group '{id}' does not exist.")))?;
        if self.delete_offsets {
            return self.delete_offsets(&client.admin(), id).await;
        }
        describe::note_state(&group.description);
        match (self.members, &self.state) {
            (true, _) => describe::members(&group, self.verbose),
            (false, Some(_)) => describe::state(client, &group.description),
            (false, None) => describe::offsets(offsets, &group.description, self.verbose),
        }
    }

    fn list(&self, mut groups: Vec<GroupListing>) -> Result<(), Failure> {
        if self.state.is_none() && self.kind.is_none() {
            return groups.iter().try_for_each(|group| print_line(&thalweg_common::text::printable(&group.group_id)));
        }
        let is_wanted = |wanted: &Option<Vec<String>>, value: &str| {
            let wanted = wanted.as_deref().unwrap_or_default();
            wanted.is_empty() || wanted.iter().any(|one| one.eq_ignore_ascii_case(value))
        };
        groups.retain(|group| is_wanted(&self.state, &group.state) && is_wanted(&self.kind, &group.kind));

        let mut columns =
            vec![("GROUP", groups.iter().map(|group| group.group_id.chars().count()).fold(15, usize::max) + 10)];
        columns.extend(self.kind.as_ref().map(|_| ("TYPE", 20)));
        columns.extend(self.state.as_ref().map(|_| ("STATE", 20)));
        let rows = groups.into_iter().map(|group| {
            let kind = if group.kind == GroupKind::Consumer.name() { "Consumer" } else { "Classic" };
            let cells = [
                Some(group.group_id),
                self.kind.as_ref().map(|_| kind.to_owned()),
                self.state.as_ref().map(|_| group.state),
            ];
            cells.into_iter().flatten().collect()
        });
        print_line(&table::render(&columns, &Vec::from_iter(rows), " "))
    }

    async fn delete_offsets(&self, admin: &Admin, id: &str) -> Result<(), Failure> {
        let partitions = Vec::from_iter(existing(admin, &self.topic).await?);
        admin.delete_group_offsets(id, &partitions).await?;

        let rows =
            partitions.iter().map(|tp| vec![tp.topic.to_string(), tp.partition.to_string(), "Successful".to_owned()]);
        let table = table::render(&[("TOPIC", 15), ("PARTITION", 10), ("STATUS", 15)], &Vec::from_iter(rows), " ");
        print_line(&format!("Request succeeded for deleting offsets from group {id}.\n\n{table}"))
    }
}

/// Without share groups, streams groups, and the groups of programs such as Connect.
async fn consumer_groups(admin: &Admin) -> Result<Vec<GroupListing>, Failure> {
    let mut groups = admin.groups().await?;
    groups.retain(|group| {
        matches!(group.protocol_type.as_str(), "" | "consumer") && !matches!(group.kind.as_str(), "share" | "streams")
    });
    Ok(groups)
}

fn is_consumer_group(group: &GroupDetails) -> bool {
    group.kind != GroupKind::Share && group.streams.is_none()
}

fn consumer_group(id: &str, details: thalweg_client::Result<GroupDetails>) -> Result<Option<GroupDetails>, Failure> {
    match details {
        Ok(group) if !is_consumer_group(&group) => Err(Failure::failed(format!(
            "Group '{id}' is a {} group, not a consumer group; see `thalweg group --help`.",
            group.type_name()
        ))),
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(None),
        result => Ok(Some(result?)),
    }
}

const NOT_DESCRIBE: [&str; 4] = ["list", "delete", "reset_offsets", "delete_offsets"];
const STATES: [&str; 7] =
    ["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"];
