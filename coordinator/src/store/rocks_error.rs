//! Decodes the errors of RocksDB, whose C interface gives only a text. No other module reads those texts.

use std::io;

use thalweg_world::Shortage;

/// Why RocksDB cannot use one of its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFault {
    /// A resource or a permission is lacking. The file may be intact.
    Inaccessible,
    /// Another process has the store open.
    Locked,
    Missing,
}

impl FileFault {
    pub fn of(text: &str) -> Option<FileFault> {
        if NOT_DAMAGE.iter().any(|reason| text.contains(reason)) {
            Some(FileFault::Inaccessible)
        } else if text.contains("While lock file") || text.contains("lock hold by current process") {
            Some(FileFault::Locked)
        } else {
            text.contains("No such file or directory").then_some(FileFault::Missing)
        }
    }
}

/// As [`Shortage::of`], also for errors of RocksDB, which have only a text.
pub fn shortage_of(error: &io::Error) -> Option<Shortage> {
    let text = error.to_string();
    let has_any = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
    if has_any(&["While fsync", "While fdatasync", "While sync_file_range"]) {
        None
    } else if has_any(&["No space left on device", "quota exceeded", "Quota exceeded"]) {
        Some(Shortage::Space)
    } else if has_any(&["Too many open files", "No file descriptors available"]) {
        Some(Shortage::Descriptors)
    } else {
        Shortage::of(error)
    }
}

/// Whether a write was refused only because another one had failed.
pub(super) fn follows_earlier_error(error: &io::Error) -> bool {
    error.to_string().contains("has previous error")
}

const NOT_DAMAGE: [&str; 5] =
    ["quota exceeded", "Too many open files", "Permission denied", "No space left", "Cannot allocate memory"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_does_not_make_a_store_locked() {
        let locked = "IO error: While lock file: /mnt/db/LOCK: Resource temporarily unavailable";
        assert_eq!(FileFault::of(locked), Some(FileFault::Locked));
        assert_eq!(FileFault::of("Corruption: block checksum mismatch in /mnt/BLOCK/000009.sst"), None);
    }
}
