//! The plan that evens out the load of a consumer group.

use thalweg_inspect::Question;
pub use thalweg_inspect::group_rebalance::*;

/// The number on the wire of the request for a plan.
pub const KIND_PLAN: i8 = Question::GroupPlan.code();
/// The number on the wire of the request that also makes the moves.
pub const KIND_APPLY: i8 = Question::GroupRebalance.code();
