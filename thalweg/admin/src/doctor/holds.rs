//! Groups of `retention.groups` that keep expired records, or have lost unread ones.

use std::collections::BTreeSet;

use thalweg_client::admin::Admin;
use thalweg_common::format::bytes;
use thalweg_common::text::shell_word;
use thalweg_common::time;
use thalweg_inspect::holds::GroupHold;
use thalweg_model::{NodeId, Timestamp};

use super::findings::{Finding, Level};
use crate::Notes;
use crate::commands::Commands;
use crate::topic::holds;

pub(super) async fn examine(admin: &Admin, brokers: BTreeSet<NodeId>, commands: &Commands) -> Vec<Finding> {
    let mut notes = Notes::new();
    let all = holds::fetch(admin, brokers, "", &mut notes).await;
    let mut found = Vec::from_iter(notes.iter().map(|note| Finding::unchecked(ABOUT, note)));
    let groups = || all.chunk_by(|a, b| (&a.topic, &a.group) == (&b.topic, &b.group));
    found.extend(groups().filter_map(|partitions| of_loss(partitions, commands)));
    found.extend(groups().filter_map(|partitions| of_hold(partitions, commands)));
    found.sort_by_key(|finding| finding.level == Level::Good);
    if let Some(first) = found.get(SHOWN_MAX) {
        let rest =
            Finding { level: first.level, ..Finding::good(ABOUT, format!("and {} more", found.len() - SHOWN_MAX)) };
        found.truncate(SHOWN_MAX);
        found.push(rest);
    }
    found
}

/// A short hold is the key's purpose. A group without offsets may be a mistyped name.
fn of_hold(partitions: &[GroupHold], commands: &Commands) -> Option<Finding> {
    let GroupHold { topic, group, .. } = partitions.first()?;
    let since = Timestamp(partitions.iter().filter_map(|one| one.held_since_ms).min()?);
    let held = || partitions.iter().filter(|one| one.held_since_ms.is_some());
    let size = bytes(held().map(|one| one.unread_bytes).fold(0, u64::saturating_add));
    let mut what =
        format!("group {group} holds {size} of topic {topic}, beyond retention.ms since {}", time::format(since));
    if held().any(|one| !one.is_known) {
        what += "; the coordinator has not said how far it has read";
        return Some(Finding::warning(ABOUT, what, format!("run {}", commands.line("cluster health"))));
    }
    match held().filter(|one| one.offset.is_none()).count() {
        0 if time::now().ms_since(since) < TOLERATED_MS => return Some(Finding::good(ABOUT, what)),
        0 => {}
        count => what += &format!("; it has no valid offset in {count} partition(s)"),
    }
    let release = commands.line(&format!("topic alter {topic} --subtract retention.groups={}", shell_word(group)));
    Some(Finding::warning(ABOUT, what, format!("run its consumers, or let those records be deleted with {release}")))
}

fn of_loss(partitions: &[GroupHold], commands: &Commands) -> Option<Finding> {
    let GroupHold { topic, group, .. } = partitions.iter().find(|one| one.lost_count > 0)?;
    let count = partitions.iter().map(|one| one.lost_count).fold(0, i64::saturating_add);
    let cause = partitions.iter().find_map(|one| one.lost_to.as_ref()).map(|cause| format!(" by {cause}"));
    let what = format!(
        "{count} offset(s) of topic {topic} were deleted{} before group {group} read them",
        cause.unwrap_or_default()
    );
    let details = commands.line(&format!("topic why-kept {topic}"));
    Some(Finding::warning(
        ABOUT,
        what,
        format!("leave room for its backlog in retention.bytes and on the disks; see {details}"),
    ))
}

const ABOUT: &str = "retention";
const TOLERATED_MS: i64 = 3_600_000;
const SHOWN_MAX: usize = 20;
