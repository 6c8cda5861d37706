//! Classic, consumer, share and streams groups, and committed offsets.

mod classic;
mod clients;
mod commits;
mod consumer;
mod share;
mod streams;
