//! Replaces the program of this process while its other threads still run.

use std::ffi::{CString, OsString};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

/// Returns only if that fails.
///
/// `Command::exec` first stops ignoring SIGPIPE, so a thread that then writes to a closed socket would kill the process.
pub(crate) fn exec(program: PathBuf, arguments: impl IntoIterator<Item = OsString>) -> io::Error {
    let words = [program.into_os_string()].into_iter().chain(arguments);
    match words.map(|word| CString::new(word.into_vec())).collect::<Result<Vec<_>, _>>() {
        Ok(words) => {
            let Err(errno) = nix::unistd::execv(&words[0], &words);
            errno.into()
        }
        Err(error) => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::{OsString, exec, io};

    #[test]
    fn sigpipe_stays_ignored() {
        assert_eq!(exec("/no/such/program".into(), [OsString::from("start")]).kind(), io::ErrorKind::NotFound);
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
        assert_ne!(u64::from_str_radix(ignored.trim(), 16).unwrap() & (1 << (libc::SIGPIPE - 1)), 0);
    }
}
