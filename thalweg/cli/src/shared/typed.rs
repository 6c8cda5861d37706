//! Tells a command that a person has typed from one in a script, which may share the person's terminal.

use std::fs;
use std::io::{self, IsTerminal};

/// False where it is unknown, because a question would stop a script for ever.
pub(super) fn is_typed() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal() && has_terminal_to_itself().unwrap_or(false)
}

/// An interactive shell makes each command the leader of the foreground process group. The commands of a script stay in
/// the script's group.
fn has_terminal_to_itself() -> Option<bool> {
    let mut command = Process::read(std::process::id())?;
    // The parent is out of sight under `docker exec` and `kubectl exec`, which give scripts a terminal too.
    let mut parent = Process::read(command.parent_id)?;
    while RELAYS.contains(&parent.name.as_str()) {
        command = parent;
        parent = Process::read(command.parent_id)?;
    }
    if command.foreground_group == Some(command.id) {
        // No prompt precedes the first process of a session, as under `ssh -t` or in a CI step with a terminal.
        return Some(command.session_id != command.id);
    }
    // A program without job control may open a terminal for this command alone.
    let stream = |id: u32, number: u8| fs::read_link(format!("/proc/{id}/fd/{number}")).ok();
    let terminal = stream(command.id, 0)?;
    let inherited = [stream(parent.id, 0)?, stream(parent.id, 2)?];
    Some(terminal.starts_with("/dev/pts") && !inherited.contains(&terminal))
}

struct Process {
    id: u32,
    name: String,
    parent_id: u32,
    session_id: u32,
    /// `None` without a controlling terminal.
    foreground_group: Option<u32>,
}

impl Process {
    /// Source: proc_pid_stat(5). The name may contain spaces and parentheses.
    fn read(id: u32) -> Option<Process> {
        let text = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        let (name, fields) = text.split_once('(')?.1.rsplit_once(") ")?;
        let number = |at: usize| fields.split(' ').nth(at)?.parse::<u32>().ok();
        Some(Process {
            id,
            name: name.to_owned(),
            parent_id: number(1)?,
            session_id: number(3)?,
            foreground_group: number(5),
        })
    }
}

/// These put their command in the foreground also for a script, so it counts how they were started.
const RELAYS: [&str; 5] = ["sudo", "docker-init", "podman-init", "tini", "dumb-init"];
