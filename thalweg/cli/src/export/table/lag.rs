//! Copies the table's position to a group, so that lag, alerts and the console cover the export. Nothing reads it back.

use thalweg_admin::failure::Failure;
use thalweg_client::Admin;
use thalweg_client::consumer::CommittedOffset;
use thalweg_common::text::shell_word;

use super::plan::TablePosition;
use super::topic::Topic;
use crate::export::Export;
use crate::shared::output::note;

/// Refuses the group of an application or of an export to files, which would skip the exported records.
pub(super) async fn check_group(export: &Export, admin: &Admin, has_table: bool) -> Result<(), Failure> {
    let had_members = export.refuse_members(admin).await?;
    let offsets = admin.group_offsets(export.group()).await?;
    let is_ours = |offset: &CommittedOffset| {
        let is_reset = has_table && !had_members && offset.metadata.is_empty() && offset.leader_epoch.0 < 0;
        offset.metadata == METADATA || is_reset
    };
    if export.adopt_group || offsets.values().all(is_ours) {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "group {} has offsets of another reader, which would skip the exported records; give the export a --group of its \
         own, or add --adopt-group once",
        shell_word(export.group())
    )))
}

pub(super) async fn publish(topic: &Topic, group: &str, position: &TablePosition) {
    let marks = (0..).zip(&position.partitions).filter_map(|(index, mark)| Some((topic.partition(index), (*mark)?)));
    let marks = Vec::from_iter(marks);
    let offsets = marks.iter().map(|(tp, mark)| (tp, mark.next, METADATA));
    if let Err(error) = topic.client.admin().commit_group_offsets_with(group, offsets).await {
        note(&format!("the lag of group {} is out of date: {}", shell_word(group), Failure::from(error).message()));
    }
}

const METADATA: &str = "thalweg-table";
