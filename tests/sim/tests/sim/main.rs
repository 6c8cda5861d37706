//! Whole simulated clusters, each scenario alone, and the exhaustive search.

mod assignment;
mod clocks;
mod compacted;
#[cfg(feature = "mutants")]
mod mutants;
mod producers;
mod seeds;
mod shares;
mod small_world;
mod tiering;
mod transactions;
