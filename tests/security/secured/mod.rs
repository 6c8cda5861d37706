//! Clusters that `thalweg security init` and `thalweg dev --secure` set up.

mod fixture;
mod http;
mod rolling;
mod setup;
mod verbs;
