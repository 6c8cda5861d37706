//! A simulator of a whole cluster: the product's machines under one seeded scheduler.
//!
//! The machines that decide are the production ones: `broker::machine` (replica, leader, follower, ISR, lease, image) and
//! `coordinator` (registries, sessions). Around them stands a world without threads, sockets, disks or clocks: a heap of
//! events ([`world`]), a network ([`net`]), disks that lose what was not synced ([`log`], [`broker`]), and faults
//! ([`nemesis`]). After every step the invariants of docs/internals/invariants.md are checked on the state itself ([`checker`]).
//! A seed gives the same world and the same history every time; docs/internals/simulation.md says how to use it.

pub mod assignment;
pub mod broker;
pub mod checker;
pub mod client;
pub mod clocks;
pub mod compaction;
pub mod coordinator;
pub mod deposed;
pub mod disk;
pub mod durability;
pub mod feed;
pub mod following;
pub mod groups;
pub mod handover;
pub mod hosting;
pub mod links;
pub mod liveness;
pub mod log;
pub mod loss;
pub mod members;
pub mod message;
pub mod mutation;
pub mod nemesis;
pub mod net;
pub mod outage;
pub mod parts;
pub mod plan;
pub mod producers;
pub mod registrations;
pub mod rejoin;
pub mod retention;
pub mod rng;
pub mod run;
pub mod schemas;
mod scripts;
pub mod serving;
pub mod shares;
pub mod tiering;
pub mod transactions;
pub mod untimely;
pub mod well;
pub mod world;
pub mod zoo;

/// Seeds that once broke a rule.
pub fn kept_seeds() -> Vec<u64> {
    let lines = include_str!("../seeds/kept.txt").lines();
    lines.filter_map(|line| line.split_whitespace().next()?.parse().ok()).collect()
}
