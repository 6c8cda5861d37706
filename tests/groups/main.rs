//! Classic, consumer and share groups, and committed offsets.

mod classic;
mod clients;
mod commits;
mod consumer;
mod share;
