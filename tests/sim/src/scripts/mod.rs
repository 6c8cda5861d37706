//! Directed tests of rules that seeds reach rarely or never, or that a second rule hides in a whole cluster.
//!
//! Each script drives a production machine, and panics if its rule does not hold. [`crate::zoo`] pairs it with a mutant.

pub(crate) mod cleaner;
pub(crate) mod cluster;
pub(crate) mod handover;
pub(crate) mod journal;
pub(crate) mod moves;
pub(crate) mod producers;
pub(crate) mod registry;
pub(crate) mod replica;
