//! The brokers that new partitions may go to, and the placement that each level uses.

use thalweg_model::{ErrorCode, MinIsr, NodeId, mutant};
use thalweg_proto::v1::KafkaError;

use crate::registry::context::Seed;
use crate::registry::placement::{Candidate, even_out_racks, place, place_spread};
use crate::registry::state::State;
use crate::registry::{error, features, marks, resources};

/// Brokers that can take replicas.
pub(super) struct Candidates {
    live: Vec<Candidate>,
    /// Registered, but fenced or stopping: taken only where there are too few others, in all or in their rack, so that topics
    /// can be created while a broker restarts.
    away: Vec<Candidate>,
    /// Names a broker that is left out for its certificate.
    expired: Option<String>,
}

impl Candidates {
    pub(super) fn of(state: &State) -> Candidates {
        let usable = state.brokers().filter(|(_, broker)| !marks::is_closed(broker));
        let expired = resources::expired_certificate_refusal(state, state.brokers().map(|(id, _)| id));
        let usable = usable.filter(|(id, _)| !resources::has_expired_certificate(state, *id));
        let usable = usable.map(|(id, broker)| Candidate { id, rack: broker.rack.clone() });
        let (live, away) = usable.partition(|one| state.is_eligible(one.id));
        Candidates { live, away, expired }
    }

    pub(super) fn count(&self) -> i32 {
        i32::try_from(self.live.len() + self.away.len()).unwrap_or(i32::MAX)
    }

    pub(super) fn check_factor(&self, factor: i32) -> Result<(), KafkaError> {
        let refuse = |message: String| Err(error(ErrorCode::InvalidReplicationFactor, message));
        let (live, all) = (self.live.len(), self.live.len() + self.away.len());
        if factor < 1 {
            return refuse(format!("a partition has at least 1 replica, {factor} were asked for"));
        }
        if let Some(expired) = self.expired.as_ref().filter(|_| factor as usize > all || live == 0) {
            return refuse(format!("too few brokers can take {factor} replicas: {expired}"));
        }
        if factor as usize > all {
            return refuse(format!(
                "{factor} replicas need {factor} brokers that are neither cordoned nor draining, and there are {all}, {live} of \
                 them alive"
            ));
        }
        if live == 0 {
            return refuse(format!("none of the {all} brokers is alive"));
        }
        Ok(())
    }

    /// `factor` has been checked. A live broker comes first in each list, and leads.
    /// `is_first`: the first new topic of its command.
    pub(super) fn place(
        &self,
        state: &State,
        is_first: bool,
        count: usize,
        factor: usize,
        min_isr: MinIsr,
        seed: Seed,
    ) -> Vec<Vec<NodeId>> {
        let live_factor = factor.min(self.live.len());
        let mut placed = if state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_SPREAD_SUCCESSORS {
            // The first partitions of a cluster repeat no successor, and consecutive brokers are easiest to read.
            let starts_plain = is_first && state.topics().next().is_none();
            place_spread(&self.live, count, live_factor, seed, starts_plain)
        } else {
            place(&self.live, count, live_factor, seed)
        };
        for (index, replicas) in placed.iter_mut().enumerate() {
            let missing = factor.saturating_sub(replicas.len());
            let away = self.away.iter().map(|one| one.id).cycle();
            replicas.extend(away.skip(index % self.away.len().max(1)).take(missing));
        }
        if state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_EVEN_RACKS && !mutant!("replicas-by-rack")
        {
            let live_min = min_isr.of(factor).max(factor.div_ceil(2));
            even_out_racks(&mut placed, &self.live, &self.away, live_min, seed);
        }
        placed
    }
}
