//! The files that a command line names, where `-` stands for standard input or output.
//!
//! `cli/parser/files.rs` lists these arguments, and refuses a line that gives `-` to two inputs.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{MemfdFlags, memfd_create};

use crate::terminal::Escaping;

/// What this process has done with standard input.
enum Input {
    Unread,
    Streamed,
    /// Copied into a file in memory.
    Stored(File),
}

static INPUT: Mutex<Input> = Mutex::new(Input::Unread);

/// A file of this name is written `./-`.
pub fn is_dash(path: &Path) -> bool {
    path.as_os_str() == DASH
}

/// For messages.
pub fn input_name(path: &Path) -> String {
    if is_dash(path) { "standard input".to_owned() } else { path.display().to_string() }
}

/// For messages, which must not repeat a secret that was typed in the place of its file.
pub fn secret_input_name(path: &Path) -> String {
    if is_dash(path) { input_name(path) } else { thalweg_security::secret_file_name(path) }
}

/// As [`secret_input_name`], for a suggested command.
pub fn secret_argument(path: &Path) -> String {
    if is_dash(path) { DASH.to_owned() } else { thalweg_security::secret_file_name(path) }
}

/// For messages.
pub fn output_name(path: &Path) -> String {
    if is_dash(path) { "standard output".to_owned() } else { path.display().to_string() }
}

/// Opens a file that is read once, from start to end.
pub fn open(path: &Path) -> io::Result<Box<dyn Read + Send>> {
    if !is_dash(path) {
        return Ok(Box::new(File::open(path)?));
    }
    let mut input = input();
    let Input::Unread = *input else { return Err(io::Error::other(TAKEN)) };
    *input = Input::Streamed;
    Ok(Box::new(io::stdin()))
}

/// As [`open`], for bytes that cannot be typed at a terminal.
pub fn open_binary(path: &Path) -> io::Result<Box<dyn Read + Send>> {
    if is_dash(path) && io::stdin().is_terminal() {
        return Err(io::Error::other("a terminal cannot pass binary data; add < FILE, and with kubectl omit -t"));
    }
    open(path)
}

/// A path that can be opened repeatedly, for small files and for readers that take only paths. Standard input is
/// copied to memory once, so no directory has to be writable.
pub fn stored(path: &Path, bytes_max: u64) -> io::Result<PathBuf> {
    if !is_dash(path) {
        return Ok(path.to_owned());
    }
    let mut input = input();
    if let Input::Unread = *input {
        let mut copy = File::from(memfd_create("stdin", MemfdFlags::CLOEXEC)?);
        match io::copy(&mut io::stdin().take(bytes_max + 1), &mut copy)? {
            0 => return Err(io::Error::other(EMPTY)),
            count if count > bytes_max => {
                return Err(io::Error::other(format!("the input is larger than the limit of {bytes_max} bytes")));
            }
            _ => *input = Input::Stored(copy),
        }
    }
    match &*input {
        Input::Stored(copy) => Ok(format!("/proc/self/fd/{}", copy.as_raw_fd()).into()),
        Input::Unread | Input::Streamed => Err(io::Error::other(TAKEN)),
    }
}

/// Refuses a secret that would be typed visibly.
pub fn check_secret_input(path: &Path) -> io::Result<()> {
    if is_dash(path) && io::stdin().is_terminal() {
        return Err(io::Error::other("a terminal would show the secret; pipe it in, or name a file"));
    }
    Ok(())
}

/// Whether standard input is in use as a file, so that it cannot answer a question.
pub fn is_input_taken() -> bool {
    !matches!(*input(), Input::Unread)
}

/// Refuses to send binary data to a terminal. Call it before the work that makes the data.
pub fn check_binary_output(path: &Path) -> io::Result<()> {
    if is_dash(path) && io::stdout().is_terminal() {
        return Err(io::Error::other("binary data is not written to a terminal; add > FILE, and with kubectl omit -t"));
    }
    Ok(())
}

/// Writes a whole file to standard output. A reader that leaves early is an error, because its copy is incomplete.
pub fn write_to_stdout(bytes: &[u8]) -> io::Result<()> {
    let mut out = Escaping::of(io::stdout().lock());
    let written = out.write_all(bytes).and_then(|()| out.flush());
    written.map_err(|cause| io::Error::other(format!("standard output is incomplete: {cause}")))
}

fn input() -> MutexGuard<'static, Input> {
    INPUT.lock()
}

pub const DASH: &str = "-";
/// The limit of the readers of certificates and keys.
pub const PEM_BYTES_MAX: u64 = 4 << 20;
/// The usual cause is a container's command without a connection to the pipe.
pub const EMPTY: &str = "the input is empty; kubectl and docker pass it on only with -i";
const TAKEN: &str = "two inputs cannot both be standard input; name a file for one of them";
