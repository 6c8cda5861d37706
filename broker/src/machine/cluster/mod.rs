//! Tracks which brokers and coordinators this broker can reach.

#[doc(hidden)]
pub mod contacts;
pub(crate) mod failovers;
pub(crate) mod quorum_survey;
#[doc(hidden)]
pub mod reach;
pub(crate) mod routes;
pub(crate) mod saturation;
pub mod suspects;
