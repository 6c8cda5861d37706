//! Counts the requests of all buckets in this process.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Totals for one kind of request. A request includes its immediate retries, and a listing includes all its pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counter {
    /// `put`, `get`, `list` or `delete`.
    pub kind: &'static str,
    pub requests: u64,
    pub errors: u64,
    /// Of objects, in requests that succeeded. Always 0 for `list` and `delete`.
    pub bytes: u64,
}

/// The totals since the process started.
pub fn counters() -> [Counter; 4] {
    [&PUT, &GET, &LIST, &DELETE].map(|kind| Counter {
        kind: kind.name,
        requests: kind.requests.load(Relaxed),
        errors: kind.errors.load(Relaxed),
        bytes: kind.bytes.load(Relaxed),
    })
}

pub(crate) struct Kind {
    pub name: &'static str,
    /// The request is for a stored object, so "not found" means that this object is missing.
    pub needs_object: bool,
    requests: AtomicU64,
    errors: AtomicU64,
    bytes: AtomicU64,
}

impl Kind {
    const fn new(name: &'static str) -> Kind {
        Kind {
            name,
            needs_object: false,
            requests: AtomicU64::new(0),
            errors: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
        }
    }

    pub(crate) fn count_request(&self) {
        self.requests.fetch_add(1, Relaxed);
    }

    pub(crate) fn count_error(&self) {
        self.errors.fetch_add(1, Relaxed);
    }

    pub(crate) fn count_bytes(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }
}

pub(crate) static PUT: Kind = Kind::new("put");
pub(crate) static GET: Kind = Kind { needs_object: true, ..Kind::new("get") };
pub(crate) static LIST: Kind = Kind::new("list");
pub(crate) static DELETE: Kind = Kind { needs_object: true, ..Kind::new("delete") };
