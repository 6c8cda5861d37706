//! Cluster links: the orders to the cluster that copies, and the calls with which it reads its source.

pub mod catalog;
pub mod fetch;
pub mod groups;
pub(crate) mod orders;
pub mod schemas;
