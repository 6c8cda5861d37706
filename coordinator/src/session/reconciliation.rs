//! How a member of a consumer group or a streams group reaches its target (KIP-848, KIP-1071).
//!
//! An item is a partition, or a task in one role. A member gets one only after its last owner has released it (REPLICATION Q5, Q8).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{MonoTime, mutant};

/// What one member owns, and what it should own.
pub(super) struct Ownership<T> {
    pub epoch: i32,
    /// The epoch that the member still has if the last response was lost.
    pub previous_epoch: i32,
    /// The items that it may use, each with the epoch at which it got it.
    pub assigned: BTreeMap<T, i32>,
    /// The items that it was asked to give up and may still use.
    pub revoking: BTreeMap<T, i32>,
    pub target: BTreeSet<T>,
    /// For the revocation, or for a classic member's next JoinGroup or SyncGroup.
    pub rebalance_deadline: Option<MonoTime>,
}

/// The group's record of owned items, which decides whether a member may have one.
pub(super) trait Claims<T> {
    /// Returns whether the item was free. If so, it is now taken.
    fn claim(&mut self, item: T) -> bool;
    fn free(&mut self, item: T);
}

/// What a heartbeat says of its member.
pub(super) struct Report<'a, T> {
    /// 0 if the member joins.
    pub epoch: i32,
    pub owned: Option<&'a BTreeSet<T>>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Step {
    pub has_released: bool,
    pub has_new_assignment: bool,
}

impl<T: Copy + Ord> Ownership<T> {
    pub(super) fn is_reconciled(&self) -> bool {
        self.revoking.is_empty() && self.assigned.keys().eq(&self.target)
    }

    /// Whether the member only waits for others to release items.
    pub(super) fn is_waiting(&self) -> bool {
        self.revoking.is_empty() && self.assigned.len() < self.target.len()
    }

    /// Whether the member owns items that it should give up.
    pub(super) fn has_surplus(&self) -> bool {
        !self.revoking.is_empty() || self.assigned.keys().any(|item| !self.target.contains(item))
    }

    pub(super) fn owned(&self) -> impl Iterator<Item = &T> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    /// Whether a heartbeat may have `epoch`. Until a member's first heartbeat to this leader, its own epoch is only a lower
    /// bound, and `upper_bound` is the group's assignment epoch.
    pub(super) fn accepts(&self, epoch: i32, upper_bound: Option<i32>, reported: Option<&BTreeSet<T>>) -> bool {
        let owns = |item: &T| self.assigned.contains_key(item) || self.revoking.contains_key(item);
        let has_missed_response =
            epoch == self.previous_epoch && reported.is_some_and(|reported| reported.iter().all(owns));
        self.epoch > 0 && ((self.epoch..=upper_bound.unwrap_or(self.epoch)).contains(&epoch) || has_missed_response)
    }

    /// [`Ownership::reconcile`] for an accepted heartbeat.
    pub(super) fn heartbeat(&mut self, target_epoch: i32, report: Report<'_, T>, claims: &mut impl Claims<T>) -> Step {
        let Report { epoch, owned } = report;
        self.epoch = self.epoch.max(epoch);
        let step = self.reconcile(target_epoch, epoch == 0, owned, claims);
        if self.epoch != epoch {
            self.previous_epoch = epoch;
        }
        step
    }

    /// Takes one step towards the target: the member first gives up items, and then gets the free ones.
    ///
    /// `reported` is what the member says it owns.
    pub(super) fn reconcile(
        &mut self,
        target_epoch: i32,
        is_joining: bool,
        reported: Option<&BTreeSet<T>>,
        claims: &mut impl Claims<T>,
    ) -> Step {
        let mut step = Step::default();
        if !self.revoking.is_empty() {
            if !self.release_if_reported(reported, claims) {
                return step;
            }
            step.has_released = true;
            // A new epoch fences late commits for the released items.
            self.epoch = target_epoch.min(self.epoch.saturating_add(1));
        }
        step.has_new_assignment = self.revoke_surplus();
        // This report predates the revocation. If it lacks assigned items, the client may still be taking them and the revoked
        // ones. It will report again, because its new assignment differs from the report.
        let reported =
            reported.filter(|reported| is_joining || self.assigned.keys().all(|item| reported.contains(item)));
        if step.has_new_assignment && !self.release_if_reported(reported, claims) {
            return step;
        }
        self.epoch = target_epoch;
        if self.assigned.len() < self.target.len() {
            for item in &self.target {
                if claims.claim(*item) || (mutant!("assign-awaits-release") && !self.assigned.contains_key(item)) {
                    self.assigned.insert(*item, target_epoch);
                    step.has_new_assignment = true;
                }
            }
        }
        step
    }

    /// A static member that has left uses nothing, so it keeps only the items of its target.
    pub(super) fn release_if_away(&mut self, claims: &mut impl Claims<T>) {
        if self.epoch == EPOCH_AWAY {
            self.revoke_surplus();
            self.release(claims);
        }
    }

    /// For a member that uses nothing. It keeps its target, so no other member gets those items.
    pub(super) fn release_all(&mut self, claims: &mut impl Claims<T>) {
        self.revoking.append(&mut self.assigned);
        self.release(claims);
    }

    fn revoke_surplus(&mut self) -> bool {
        self.assigned.retain(|item, since| {
            let stays = self.target.contains(item);
            if !stays {
                self.revoking.insert(*item, *since);
            }
            stays
        });
        !self.revoking.is_empty()
    }

    /// Frees the revoked items if the member reports none of them.
    fn release_if_reported(&mut self, reported: Option<&BTreeSet<T>>, claims: &mut impl Claims<T>) -> bool {
        let is_reported = match reported {
            Some(reported) => {
                !self.revoking.keys().any(|item| reported.contains(item)) || mutant!("assign-still-reported")
            }
            None => mutant!("assign-needs-report"),
        };
        if !is_reported && !mutant!("streams-needs-report") {
            return false;
        }
        self.release(claims);
        true
    }

    fn release(&mut self, claims: &mut impl Claims<T>) {
        for item in std::mem::take(&mut self.revoking).into_keys() {
            claims.free(item);
        }
        self.rebalance_deadline = None;
    }
}

impl<T> Default for Ownership<T> {
    fn default() -> Self {
        Ownership {
            epoch: 0,
            previous_epoch: 0,
            assigned: BTreeMap::new(),
            revoking: BTreeMap::new(),
            target: BTreeSet::new(),
            rebalance_deadline: None,
        }
    }
}

/// The epoch of a static member that has left and is expected back.
pub(super) const EPOCH_AWAY: i32 = -2;
