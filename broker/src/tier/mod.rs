//! Tiered storage: the tasks that keep a broker's logs and the bucket in step (REPLICATION 3.13).

pub(crate) mod bucket_maintenance;
pub(crate) mod damaged_copies;
pub(crate) mod reach;
pub(crate) mod replica;
pub(crate) mod secure;
pub(crate) mod space;
pub(crate) mod upload;
