//! Tracks which brokers and coordinators this broker can reach.

pub mod contacts;
pub(crate) mod failovers;
pub(crate) mod quorum_survey;
pub mod reach;
pub(crate) mod routes;
pub(crate) mod saturation;
pub(crate) mod suspects;
