//! Plans that move replicas and leaders.

pub mod plan;
pub mod situation;
