//! Removes members from a group, so that their partitions need not wait for a session timeout.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use thalweg_client::admin::{Admin, GroupKind, GroupMember};
use thalweg_common::text::{last_argument, printable, shell_word};

use super::seek::DRY_RUN_NOTE;
use crate::Notes;
use crate::commands::Commands;
use crate::failure::Failure;

pub struct Removal {
    pub group: String,
    /// Member ids or instance ids.
    pub members: Vec<String>,
    pub dry_run: bool,
}

#[derive(Serialize)]
pub struct RemovedView {
    pub member: String,
    pub instance: Option<String>,
    pub client: String,
    pub host: String,
    /// What it had; `None` if it is not a consumer.
    pub assignment: Option<BTreeMap<String, Vec<i32>>>,
}

impl Removal {
    /// Returns the members that were removed, or in a dry run would be.
    ///
    /// # Errors
    /// If a name is not that of a member, no member is removed.
    pub async fn run(
        &self,
        admin: &Admin,
        commands: &Commands,
        notes: &mut Notes,
    ) -> Result<Vec<RemovedView>, Failure> {
        let details = admin.group_details(&self.group).await?;
        let mut chosen = self.choose(&details.description.members, commands)?;
        if !self.dry_run {
            let removed = BTreeSet::from_iter(admin.remove_group_members(&self.group, details.kind, &chosen).await?);
            let unknown;
            (chosen, unknown) = chosen.into_iter().partition::<Vec<_>, _>(|one| removed.contains(&one.member_id));
            if details.streams.is_some() && chosen.is_empty() {
                self.check_gone(admin, &unknown).await?;
            }
            notes.extend(unknown.iter().map(|one| format!("member {} has already left", printable(&one.member_id))));
        }
        if !chosen.is_empty() {
            notes.push(if details.kind == GroupKind::Share { RUNNING_WORKER_NOTE } else { RUNNING_NOTE }.to_owned());
        }
        notes.extend(self.dry_run.then(|| DRY_RUN_NOTE.to_owned()));
        let view = |one: GroupMember| RemovedView {
            member: one.member_id,
            instance: one.group_instance_id,
            client: one.client_id,
            host: one.client_host,
            assignment: one.assignment,
        };
        Ok(chosen.into_iter().map(view).collect())
    }

    /// Each named member once. A member id goes before an equal instance id.
    fn choose(&self, members: &[GroupMember], commands: &Commands) -> Result<Vec<GroupMember>, Failure> {
        let mut by_name: BTreeMap<&str, &GroupMember> = BTreeMap::new();
        by_name.extend(members.iter().filter_map(|one| Some((one.group_instance_id.as_deref()?, one))));
        by_name.extend(members.iter().map(|one| (one.member_id.as_str(), one)));
        let mut chosen = BTreeMap::new();
        for name in &self.members {
            let Some(member) = by_name.get(name.as_str()) else {
                let is_client = members.iter().any(|one| one.client_id == *name);
                return Err(Failure::not_found(format!(
                    "group {} has no member or instance {}{}; nothing was changed; {} shows the ids",
                    shell_word(&self.group),
                    shell_word(name),
                    if is_client { ", which is a client id" } else { "" },
                    commands.line(&format!("group describe --format wide {}", last_argument(&self.group))),
                )));
            };
            chosen.insert(&member.member_id, (*member).clone());
        }
        Ok(chosen.into_values().collect())
    }

    /// A coordinator without LeaveGroup for streams groups responds as if their members had left.
    async fn check_gone(&self, admin: &Admin, unknown: &[GroupMember]) -> Result<(), Failure> {
        let present = admin.group_details(&self.group).await?.description.members;
        if unknown.iter().any(|one| present.iter().any(|other| other.member_id == one.member_id)) {
            return Err(Failure::failed(format!(
                "only coordinators of Thalweg 0.6 or newer remove members of a streams group; stop the member, and \
                 group {} drops it after its session timeout",
                shell_word(&self.group)
            )));
        }
        Ok(())
    }
}

const RUNNING_NOTE: &str = "a member that is still running joins again after its next heartbeat, so stop it to keep it out; \
                            its uncommitted records are processed again";
const RUNNING_WORKER_NOTE: &str = "a member that is still running joins again after its next heartbeat, so stop it to keep \
                                   it out; the records that it holds stay locked until it closes or their locks expire";
