//! Whole simulated clusters, each scenario alone, and the exhaustive search.

mod assignment;
mod clocks;
mod compacted;
mod handover;
mod links;
mod liveness;
mod mutants;
mod producers;
mod rejoin;
mod retention;
mod schemas;
mod seeds;
mod shares;
mod small_world;
mod starts;
mod streams;
mod tiering;
mod transactions;
mod undeletion;

fn seed_count(default: u64) -> u64 {
    std::env::var("THALWEG_SIM_SEEDS").map_or(default, |count| count.parse().expect("a number of seeds"))
}
