//! The application's side of a group: subscribing, and carrying out the changes that the member's task asks for.

use std::collections::BTreeSet;

use thalweg_model::collect::CollectTree;
use thalweg_model::{MonoTime, TopicPartition};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tracing::warn;

use super::{Consumer, ConsumerConfig, ConsumerEvent, GroupProtocol, Rebalance, StartAt, invalid_use, topic_name};
use crate::client::Client;
use crate::error::Result;
use crate::member::{
    Assignment, Change, ChangeKind, ClassicConfig, Generation, Member, MemberConfig, MemberKind, Pattern, ServerGroup,
    Subscription, new_member_id,
};

#[derive(Debug)]
pub(super) struct Group {
    pub(super) member: Member,
    is_classic: bool,
    pub(super) subscription: Option<Subscription>,
    /// The generation under which records were last handed out.
    pub(super) assigned_in: Option<Generation>,
    pub(super) auto_commit_at: Option<MonoTime>,
    /// No record is handed out during a change. It is kept here, so a dropped future loses no step.
    change: Option<(Change, Stage)>,
}

/// How far giving up partitions has come.
#[derive(Debug)]
enum Stage {
    New,
    /// The application has had its chance to commit.
    Announced,
    Committing(oneshot::Receiver<Result<()>>),
}

impl Group {
    pub(super) fn new(client: &Client, config: &ConsumerConfig, group_id: String, protocol: GroupProtocol) -> Group {
        let is_classic = protocol == GroupProtocol::Classic;
        let kind = match protocol {
            GroupProtocol::Classic => MemberKind::Classic(ClassicConfig {
                assignors: config.assignors.clone(),
                session_timeout: config.session_timeout,
                heartbeat_interval: config.heartbeat_interval,
            }),
            GroupProtocol::Consumer { assignor, rack } => {
                let rack = rack.or_else(|| Some(client.rack()).filter(|rack| !rack.is_empty()));
                MemberKind::ServerAssigned {
                    member_id: new_member_id(),
                    group: ServerGroup::Consumer { assignor, rack },
                }
            }
        };
        let (instance_id, max_poll_interval) = (config.group_instance_id.clone(), config.max_poll_interval);
        Group {
            member: Member::start(client, MemberConfig { group_id, instance_id, kind, max_poll_interval }),
            is_classic,
            subscription: None,
            assigned_in: None,
            auto_commit_at: config.auto_commit.map(|interval| client.clock().mono().plus(interval)),
            change: None,
        }
    }

    #[inline]
    pub(super) fn is_changing(&self) -> bool {
        self.change.is_some()
    }
}

impl Consumer {
    /// Reads the topics as a member of the group: the next polls join it. Replaces an earlier subscription.
    ///
    /// # Errors
    /// There is no group, or a name is not valid.
    pub fn subscribe<T: AsRef<str>>(&mut self, topics: impl IntoIterator<Item = T>) -> Result<()> {
        let topics: BTreeSet<String> = topics.into_iter().map(|topic| topic.as_ref().to_owned()).collect_tree();
        topics.iter().try_for_each(|topic| topic_name(topic).map(drop))?;
        self.positions.context.added.set_topics(&topics);
        self.set_subscription(Subscription { topics, pattern: None })
    }

    /// Reads every topic whose whole name matches, as a member of the group. Topics that appear later are taken up
    /// within [`crate::ClientConfig::metadata_max_age`], and those that go are given up. Internal topics never match.
    /// With [`GroupProtocol::Consumer`] the brokers do the matching, in RE2 syntax. Otherwise a pattern has the syntax of
    /// the `regex` crate, and is read as RE2 if the crate refuses it.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the subscription unchanged.
    ///
    /// # Errors
    /// The pattern cannot be read, there is no group, or no broker answers.
    pub async fn subscribe_pattern(&mut self, pattern: &str) -> Result<()> {
        let pattern = Pattern::new(pattern)?;
        let all = self.client.fetch_all_metadata().await?;
        let matches = pattern.matches_in(&all);
        self.positions.context.added.set_topics(&matches);
        self.positions.context.added.on_metadata(&all);

        let is_classic = self.group.as_ref().is_some_and(|group| group.is_classic);
        let topics = if is_classic { matches } else { BTreeSet::new() };
        self.set_subscription(Subscription { topics, pattern: Some(pattern) })
    }

    /// The group's generation that [`Consumer::assignment`] is of; `None` for one that is no member, and while the
    /// group rebalances. With [`GroupProtocol::Consumer`] it is the member's epoch.
    pub fn generation_id(&self) -> Option<i32> {
        let status = self.group.as_ref().filter(|group| !group.is_changing())?.member.status();
        status.generation.as_ref().filter(|_| status.change.is_none()).map(|generation| generation.generation_id)
    }

    fn set_subscription(&mut self, subscription: Subscription) -> Result<()> {
        let Some(group) = &mut self.group else {
            return Err(invalid_use("subscribing needs a group", "set group_id, or assign partitions"));
        };
        group.member.subscribe(subscription.clone());
        group.subscription = Some(subscription);
        self.on_topics_changed();
        Ok(())
    }

    /// Takes the group's change as far as it goes without waiting.
    pub(super) fn follow_group(&mut self) -> Result<()> {
        let Some(group) = &mut self.group else { return Ok(()) };
        let mut status = group.member.attend();
        let newer = status.change.take().map(|change| (change, Stage::New));
        let Some((mut change, mut stage)) = newer.or(group.change.take()) else {
            if status.generation.is_some() && status.generation != group.assigned_in {
                group.assigned_in.clone_from(&status.generation);
            }
            return Ok(());
        };
        drop(status);

        let is_done = match &change.kind {
            ChangeKind::PrepareJoin { keeps_partitions } => {
                *keeps_partitions || self.revoke_all_but(&Assignment::new(), &mut stage)
            }
            ChangeKind::Assign(assignment, generation) => {
                let is_revoked = self.revoke_all_but(assignment, &mut stage);
                if is_revoked {
                    self.take_up(assignment, generation);
                }
                is_revoked
            }
            ChangeKind::Lose(_) => {
                self.give_up(self.assignment(), Rebalance::Lost);
                true
            }
        };

        let result = change.report();
        match &mut self.group {
            Some(group) if is_done && result.is_ok() => group.member.confirm(&change),
            Some(group) => group.change = Some((change, stage)),
            None => {}
        }
        result
    }

    /// Announces, commits and gives up, in this order. Returns `false` until all of that is done.
    fn revoke_all_but(&mut self, kept: &Assignment, stage: &mut Stage) -> bool {
        let metadata = self.client.metadata();
        let (mut revoked, mut deleted) = (BTreeSet::new(), BTreeSet::new());
        for (tp, partition) in self.positions.partitions() {
            match kept.get(tp) {
                Some(id) if id.is_zero() || *id == partition.topic_id => continue,
                None if !partition.is_obsolete(&metadata) => revoked.insert(tp.clone()),
                Some(_) | None => deleted.insert(tp.clone()),
            };
        }
        self.give_up(deleted, Rebalance::Lost);
        if revoked.is_empty() {
            return true;
        }

        match (&mut *stage, &mut self.events) {
            (Stage::New, Some(events)) => {
                events.push_back(ConsumerEvent::Revoking(revoked));
                *stage = Stage::Announced;
            }
            (Stage::New | Stage::Announced, _) => {
                let Ok(reply) = self.commit_last() else { return true };
                *stage = Stage::Committing(reply);
            }
            (Stage::Committing(reply), _) => {
                match reply.try_recv() {
                    Err(TryRecvError::Empty) => return false,
                    Ok(Err(error)) => {
                        warn!(%error, "positions not committed before giving partitions up; records will come again");
                    }
                    Ok(Ok(())) | Err(TryRecvError::Closed) => {}
                }
                self.give_up(revoked, Rebalance::Revoked);
                return true;
            }
        }
        false
    }

    fn take_up(&mut self, assignment: &Assignment, generation: &Generation) {
        assignment.keys().for_each(|tp| self.positions.context.added.on_assigned(tp));
        let added = assignment.iter().filter(|(tp, id)| self.positions.add(tp, StartAt::Committed, Some(**id)));
        let added = added.map(|(tp, _)| tp.clone()).collect();
        if let Some(group) = &mut self.group {
            group.assigned_in = Some(generation.clone());
        }
        self.positions.context.stats.rebalance_count += 1;
        self.on_topics_changed();
        self.notify_listener(Rebalance::Assigned(added));
    }

    fn give_up(&mut self, gone: BTreeSet<TopicPartition>, how: fn(BTreeSet<TopicPartition>) -> Rebalance) {
        if !gone.is_empty() {
            self.positions.remove(&gone);
            self.notify_listener(how(gone));
        }
    }

    fn notify_listener(&mut self, rebalance: Rebalance) {
        if let Some(listener) = &self.config.on_rebalance {
            (listener.0)(&rebalance);
        }
        if let Some(events) = &mut self.events {
            events.push_back(ConsumerEvent::Rebalanced(rebalance));
        }
    }
}
