//! A simulator of a whole cluster: the product's machines under one seeded scheduler.
//!
//! The machines that decide are the production ones: `broker::machine` (replica, leader, follower, ISR, lease, image) and
//! `coordinator` (registries, sessions). Around them stands a world without threads, sockets, disks or clocks: a heap of
//! events ([`world`]), a network ([`net`]), disks that lose what was not synced ([`log`], [`broker`]), and faults
//! ([`nemesis`]). After every step the invariants of docs/internals/invariants.md are checked on the state itself ([`checker`]).
//! A seed gives the same world and the same history every time; docs/internals/simulation.md says how to use it.

pub mod assignment;
mod broker;
pub mod checker;
mod client;
pub mod clocks;
pub mod compaction;
mod coordinator;
mod deposed;
mod disk;
mod durability;
mod feed;
mod following;
mod groups;
pub mod handover;
mod hosting;
pub mod links;
pub mod liveness;
mod log;
mod loss;
mod members;
mod message;
pub mod mutation;
mod nemesis;
mod net;
mod outage;
mod parts;
mod plan;
pub mod producers;
mod registrations;
pub mod rejoin;
pub mod retention;
mod rng;
pub mod run;
pub mod schemas;
mod scripts;
mod serving;
pub mod shares;
pub mod starts;
pub mod tiering;
pub mod transactions;
pub mod undeletion;
mod untimely;
mod well;
pub mod world;
pub mod zoo;

/// Seeds that once broke a rule.
pub fn kept_seeds() -> Vec<u64> {
    let lines = include_str!("../seeds/kept.txt").lines();
    lines.filter_map(|line| line.split_whitespace().next()?.parse().ok()).collect()
}
