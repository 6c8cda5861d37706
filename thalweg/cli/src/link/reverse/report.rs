//! What `link reverse` prints.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use thalweg_admin::failure::Failure;
use thalweg_inspect::link::{LinkWarning, Missing};

use super::configs::Difference;
use crate::link::status::{LOCAL_USERS, print_findings, print_section};
use crate::shared::output::{Format, Table, print_line, print_report};

#[derive(Default, Serialize)]
pub(super) struct Report {
    pub link: String,
    pub dry_run: bool,
    pub source_cluster_id: String,
    pub set_aside_count: u64,
    pub unverified_count: u64,
    /// They match the patterns, and stay as they are.
    pub local_only_topics: Vec<String>,
    /// Those of them that the source has deleted since its promotion.
    pub deleted_topics: Vec<String>,
    /// They have offsets in the reversed topics or only a subscription, and no offsets at the source.
    pub local_only_groups: Vec<String>,
    /// Likewise, but the source has deleted them, so the link deletes those offsets.
    pub deleted_groups: Vec<String>,
    pub topics: Vec<TopicReport>,
    /// This and the rest are those of `link create`, and empty if no topic is left to reverse.
    pub acls: Vec<String>,
    pub removed_acls: Vec<String>,
    pub local_users: Vec<String>,
    pub quotas: Vec<String>,
    pub group_settings: Vec<String>,
    pub missing: Vec<Missing>,
    pub warnings: Vec<LinkWarning>,
}

#[derive(Default, Deserialize, Serialize)]
pub(super) struct TopicReport {
    pub name: String,
    /// Why the topic is not reversed.
    pub refusal: Option<String>,
    /// The source has deleted it, so the failback sets all its records aside and deletes it here.
    #[serde(default)]
    pub is_deleted: bool,
    pub partitions: Vec<PartitionReport>,
    #[serde(default)]
    pub settings: Vec<Difference>,
}

/// All ends are exclusive.
#[derive(Deserialize, Serialize)]
pub(super) struct PartitionReport {
    pub partition: i32,
    /// Of the local log before the failback.
    pub end_offset: i64,
    pub common_end_offset: i64,
    pub kept_end_offset: i64,
    pub set_aside_count: u64,
    pub file: Option<PathBuf>,
    pub unverified_count: u64,
    pub unverified_file: Option<PathBuf>,
    /// The groups' offsets here before the failback.
    pub groups: Vec<GroupReport>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct GroupReport {
    pub group: String,
    pub offset: i64,
}

impl TopicReport {
    /// The first cause stays.
    pub(super) fn refuse(&mut self, failure: &Failure) {
        self.refusal.get_or_insert_with(|| failure.message().to_owned());
    }
}

impl Report {
    pub(super) fn print(&mut self, format: Format) -> Result<(), Failure> {
        self.topics.sort_by(|one, other| one.name.cmp(&other.name));
        let partitions = || self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
        self.set_aside_count = partitions().map(|(_, one)| one.set_aside_count).sum();
        self.unverified_count = partitions().map(|(_, one)| one.unverified_count).sum();
        if format.is_data() {
            return print_report(format, &*self);
        }
        let mut table =
            Table::new(&["TOPIC", "PARTITION", "END", "COMMON", "KEPT", "SET-ASIDE", "UNVERIFIED", "GROUPS-AHEAD"]);
        for (topic, one) in partitions() {
            let ahead = one.groups.iter().filter(|group| group.offset > one.common_end_offset);
            let ahead: Vec<&str> = ahead.map(|group| group.group.as_str()).collect();
            let mut row = vec![topic.name.clone(), one.partition.to_string()];
            row.extend([one.end_offset, one.common_end_offset, one.kept_end_offset].map(|end| end.to_string()));
            row.extend([one.set_aside_count, one.unverified_count].map(|count| count.to_string()));
            row.push(if ahead.is_empty() { "-".to_owned() } else { ahead.join(",") });
            table.row(row);
        }
        table.print()?;
        print_line(&format!("\nOnly this cluster has {} record(s).", self.set_aside_count))?;
        if self.unverified_count > 0 {
            print_line(&format!(
                "{} more are unverified: the source has removed their offsets, or their transaction has not ended.",
                self.unverified_count
            ))?;
        }
        let files = partitions().flat_map(|(_, one)| one.file.iter().chain(&one.unverified_file));
        print_section("Saved records", &Vec::from_iter(files.map(|path| path.display().to_string())))?;
        if !self.local_only_topics.is_empty() {
            print_line(&format!(
                "The source lacks these topics, which stay as they are: {}",
                self.local_only_topics.join(", ")
            ))?;
        }
        let deleted = self.topics.iter().filter(|topic| topic.is_deleted && topic.refusal.is_none());
        print_section(
            "Topics that the source has deleted; the failback sets all their records aside, and deletes them here",
            &Vec::from_iter(deleted.map(|topic| topic.name.clone())),
        )?;
        print_section(
            "Topics that the source has deleted, and that return there after a move back; they may have records that it never had",
            &self.deleted_topics,
        )?;
        print_section(
            "Groups that the source has deleted; the link deletes their offsets in these topics, and then each empty group",
            &self.deleted_groups,
        )?;
        print_section(
            "Groups without offsets at the source; if it has deleted them, delete them here too",
            &self.local_only_groups,
        )?;
        let settings = self.topics.iter().flat_map(|topic| topic.settings.iter().map(move |one| (topic, one)));
        let settings = Vec::from_iter(settings.map(|(topic, one)| format!("{}: {}", topic.name, one.line())));
        print_section("Topic settings", &settings)?;
        print_section("Group settings", &self.group_settings)?;
        print_section("Added ACLs", &self.acls)?;
        print_section(LOCAL_USERS, &self.local_users)?;
        print_section("Removed ACLs", &self.removed_acls)?;
        print_section("Quotas", &self.quotas)?;
        print_findings(&self.missing, &self.warnings)
    }

    pub(super) fn check_refusals(&self) -> Result<(), Failure> {
        let refusal =
            |topic: &TopicReport| Some(format!("{} is not reversed: {}", topic.name, topic.refusal.as_ref()?));
        let refusals: Vec<String> = self.topics.iter().filter_map(refusal).collect();
        if refusals.is_empty() { Ok(()) } else { Err(Failure::failed(refusals.join("\n"))) }
    }
}
