//! The calls with which a broker reads the source of a cluster link. They promise nothing to other programs.

pub mod catalog;
pub mod fetch;
pub mod groups;
pub mod schemas;
