//! Directed tests of rules that seeds reach rarely or never, or that a second rule hides in a whole cluster.
//!
//! Each script drives a production machine, and panics if its rule does not hold. [`crate::zoo`] pairs it with a mutant.

pub mod cleaner;
pub mod cluster;
pub mod handover;
pub mod journal;
pub mod producers;
pub mod registry;
pub mod replica;
