//! Data that earlier releases wrote.

mod data;
