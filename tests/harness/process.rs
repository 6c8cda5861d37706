//! Processes that end with the test process, also when that is killed and runs no destructor.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

/// As [`Command::new`]. The process and its descendants are killed when the test process ends.
pub fn tethered(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.process_group(REAPER.id().cast_signed());
    command
}

/// Leads a process group, and kills it when its stdin closes. Only the test process holds that pipe.
///
/// A parent-death signal would not do: it comes when the starting thread ends, and nodes outlive that thread.
static REAPER: LazyLock<Child> = LazyLock::new(|| {
    let mut shell = Command::new("/bin/sh");
    // An orphaned group gets SIGHUP if one of its processes is paused.
    shell.args(["-c", "trap '' HUP; read -r line; kill -KILL 0"]).process_group(0);
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("a shell starts")
});
