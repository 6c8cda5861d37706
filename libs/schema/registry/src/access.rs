//! The permissions that the routes ask for. The node maps them to ACLs.

use std::net::SocketAddr;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Read schemas and settings, and check compatibility.
    Read,
    Register,
    Delete,
    /// Change the compatibility level or the mode.
    Configure,
}

/// The permissions of one authenticated user at one address.
pub trait Access: Send + Sync + 'static {
    /// For the audit log, such as `User:alice`.
    fn principal(&self) -> &str;

    /// For the audit log.
    fn peer(&self) -> Option<SocketAddr> {
        None
    }

    /// `subject` is `None` for the whole registry. Has no side effects, so it can filter a list.
    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool;

    /// Records that a request was refused, and names the permission that it needed.
    fn deny(&self, operation: Operation, subject: Option<&str>) -> String;
}

/// An extension that every request to [`Registry::router`](crate::Registry::router) must have.
pub type Caller = Arc<dyn Access>;

/// The caller on a cluster without ACLs.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Unrestricted;

impl Access for Unrestricted {
    fn principal(&self) -> &str {
        "User:ANONYMOUS"
    }

    fn allows(&self, _: Operation, _: Option<&str>) -> bool {
        true
    }

    fn deny(&self, _: Operation, _: Option<&str>) -> String {
        "access is denied".to_owned()
    }
}
