//! Assignors: pure functions from members, partitions and present owners to new owners.
//!
//! All of them keep a partition with its owner unless a move improves the result. Members, subscriptions and topics are indexes.

pub(crate) mod load;
pub(crate) mod range;
pub(crate) mod sticky;
#[cfg(test)]
mod tests;
pub(crate) mod uniform;

#[derive(Clone, Debug, Default)]
pub(crate) struct Problem {
    pub members: Vec<Member>,
    /// The distinct sets of subscriptions that include a topic. Invariant: each is sorted, and has a member.
    pub audiences: Vec<Vec<usize>>,
    /// Invariant: a topic's partitions are adjacent and in order.
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    pub subscription: usize,
    /// At most one bit.
    pub rack: Racks,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Partition {
    pub topic: usize,
    pub index: i32,
    pub audience: usize,
    /// The racks of its replicas.
    pub racks: Racks,
    /// Bytes per second.
    pub load: u64,
    /// Invariant: subscribes to the topic.
    pub owner: Option<usize>,
}

/// One bit for each rack.
pub(crate) type Racks = u64;

/// The owner of each partition of a [`Problem`].
pub(crate) type Owners = Vec<Option<usize>>;

impl Problem {
    pub(crate) fn owners(&self) -> Owners {
        self.partitions.iter().map(|partition| partition.owner).collect()
    }

    pub(crate) fn subscribes(&self, member: Member, audience: usize) -> bool {
        self.audiences[audience].binary_search(&member.subscription).is_ok()
    }

    /// Each member's partition count and load.
    pub(crate) fn totals(&self, owners: &[Option<usize>]) -> Vec<(u32, u64)> {
        let mut totals = vec![(0, 0); self.members.len()];
        for (partition, owner) in self.partitions.iter().zip(owners) {
            if let Some(owner) = owner {
                totals[*owner].0 += 1;
                totals[*owner].1 += partition.load;
            }
        }
        totals
    }

    pub(crate) fn highest_load(&self, owners: &[Option<usize>]) -> u64 {
        self.totals(owners).into_iter().map(|(_, load)| load).max().unwrap_or(0)
    }
}

/// Limits the search for optional improvements, because assignors run on the task that serves all groups.
const SEARCH_STEPS_MAX: usize = 1_000_000;
