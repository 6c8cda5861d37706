//! The command line, and the client library that it is built on.

mod basics;
mod bundle;
mod compression_advice;
mod definitions;
mod destructive;
mod export;
mod export_columns;
mod export_decoded;
mod help;
mod input;
mod library;
mod library_examples;
mod library_transactions;
mod previews;
mod protection;
mod questions;
mod reverting;
mod saved_records;
mod schemas;
mod search;
mod selections;
mod terminal;
mod verbs;
