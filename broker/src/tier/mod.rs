//! Tiered storage: the tasks that keep a broker's logs and the bucket in step (REPLICATION 3.13).

pub(crate) mod bucket_maintenance;
pub(crate) mod replica;
pub(crate) mod upload;
