//! Tells running out of a resource from a failure of the disk.

use std::{fmt, io};

/// A resource that has run out. The disk is intact, and the operation may be retried (REPLICATION G8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// `ENOSPC` or `EDQUOT`.
    Space,
    /// `EMFILE` or `ENFILE`.
    Descriptors,
}

impl Shortage {
    /// The shortage that `error` reports, if any.
    pub fn of(error: &io::Error) -> Option<Shortage> {
        match (error.kind(), error.raw_os_error()) {
            (io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded, _) => Some(Shortage::Space),
            (_, Some(libc::EMFILE | libc::ENFILE)) => Some(Shortage::Descriptors),
            _ => None,
        }
    }
}

impl From<Shortage> for io::Error {
    fn from(shortage: Shortage) -> io::Error {
        io::Error::from_raw_os_error(match shortage {
            Shortage::Space => libc::ENOSPC,
            Shortage::Descriptors => libc::EMFILE,
        })
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Shortage::Space => "the disk is full",
            Shortage::Descriptors => "no file descriptors are left",
        })
    }
}

/// Makes sure that the error of a sync is not taken for a [`Shortage`].
///
/// NFS and thinly provisioned volumes report `ENOSPC` only at the sync. The kernel has dropped the pages by then, and a second
/// sync would succeed without them (REPLICATION G2).
pub(crate) fn sync_failure(error: io::Error) -> io::Error {
    match Shortage::of(&error) {
        Some(_) => io::Error::other(format!("fsync: {error}")),
        None => error,
    }
}
