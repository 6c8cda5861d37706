//! Reads on threads that serve many connections: none of them may wait for a disk.

use std::cell::Cell;

/// Runs `read` on a thread that must not wait for a disk: meanwhile reads of what is not in the page cache fail with `WouldBlock`.
///
/// Where the kernel cannot tell (some file systems, the simulated disk) they are as ever.
pub fn without_waiting<T>(read: impl FnOnce() -> T) -> T {
    let _allowed_again = AllowedAgain;
    MAY_WAIT.set(false);
    read()
}

/// False within [`without_waiting`].
pub fn may_wait() -> bool {
    MAY_WAIT.get()
}

/// Also after a panic.
struct AllowedAgain;

impl Drop for AllowedAgain {
    fn drop(&mut self) {
        MAY_WAIT.set(true);
    }
}

thread_local! {
    static MAY_WAIT: Cell<bool> = const { Cell::new(true) };
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::sync::Arc;

    use rustix::fs::Advice;

    use super::*;
    use crate::disk::{Disk, OpenMode, RealDisk};
    use crate::send::{FileSlice, is_cold};

    #[test]
    fn only_cached_data_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&dir.path().join("log"), OpenMode::CreateNew).unwrap();
        let bytes = vec![7; 1 << 20];
        file.write_at(&bytes, 0).unwrap();
        file.sync_data().unwrap();
        let forget = || rustix::fs::fadvise(file.fd().unwrap(), 0, None, Advice::DontNeed).unwrap();
        let read = || {
            let mut buffer = vec![0; bytes.len() + 1];
            file.read_at(&mut buffer, 0).map(|count| buffer[..count] == bytes[..])
        };
        let is_refused = || match without_waiting(read).map_err(|error| error.kind()) {
            Ok(true) => false,
            Err(ErrorKind::WouldBlock) => true,
            wrong => panic!("neither read whole nor refused: {wrong:?}"),
        };
        let load = || assert!(read().unwrap(), "a thread that may wait reads the whole file");

        // One attempt proves nothing: a read that must not wait starts the kernel's readahead, which can finish before the read returns.
        // The kernel may also drop a page at any time.
        let is_ever = |prepare: &dyn Fn(), check: &dyn Fn() -> bool| {
            (0..200).any(|_| {
                load();
                prepare();
                check()
            })
        };

        // A file system in memory has everything there, and some cannot tell.
        let can_be_cold = is_ever(&forget, &|| {
            is_cold(&FileSlice { file: Arc::clone(&file), position: 0, length: bytes.len() as u64 })
        });
        assert_eq!(is_ever(&forget, &is_refused), can_be_cold);
        assert!(is_ever(&load, &|| !is_refused()), "cached bytes are read without waiting");
    }
}
