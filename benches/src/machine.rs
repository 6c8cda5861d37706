//! What was measured on: without it a figure means nothing.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;
use rustix::process::{Resource, Rlimit};

use crate::report::{Report, Table};

/// The machine, in a table of its own section.
pub fn describe(report: &mut Report, binary: Option<&Path>, dir: &Path) -> Result<()> {
    report.section("machine", "The machine");
    let mut table = Table::new(&["what", "value"]);
    let mut row = |what: &str, value: String| table.row(vec![what.to_owned(), value]);
    let version = binary.map(|binary| first_line(&binary.to_string_lossy(), &["--version"]));
    row("binary", version.unwrap_or_else(|| "none".to_owned()));
    row("processors", format!("{} x {}", std::thread::available_parallelism()?, proc_value("cpuinfo", "model name")));
    row("memory", proc_value("meminfo", "MemTotal"));
    row("file system", first_line("stat", &["-f", "-c", "%T", &dir.to_string_lossy()]));
    row("Java", first_line_of_errors("java", &["-version"]));
    report.table(&table);
    Ok(())
}

/// How a run was made, in one line; the load average is that of its start.
pub struct Occasion {
    text: String,
}

impl Occasion {
    pub fn now() -> Occasion {
        // Where a machine keeps what it builds is of no interest elsewhere.
        let named = |argument: String| match argument.find("/target/") {
            Some(at) if argument.starts_with('/') => argument[at + 1..].to_owned(),
            _ if argument.contains(' ') => format!("{argument:?}"),
            _ => argument,
        };
        let arguments: Vec<String> = std::env::args().skip(1).map(named).collect();
        let nice = read("self/autogroup").split_once("nice ").map(|(_, nice)| nice.trim().to_owned());
        let nice = match nice.as_deref() {
            None | Some("0") => String::new(),
            Some(nice) => format!(", everything that is measured at autogroup nice {nice}"),
        };
        let kernel = first_line("uname", &["-sr"]);
        let load = load_average();
        let command = arguments.join(" ");
        Occasion { text: format!("`thalweg-bench {command}`{nice}; {kernel}; load average {load:.1} at its start") }
    }

    /// With the load average at the end, and the systems' versions.
    pub fn describe(&self, versions: &str) -> String {
        format!("{}, {:.1} at its end. {versions}", self.text, load_average())
    }
}

/// Of all disks since the machine's start: what the kernel asked of them as a cache flush.
///
/// Kernel: Documentation/admin-guide/iostats.rst, field 16.
pub fn disk_flushes() -> u64 {
    let of_disk = |line: &str| line.split_ascii_whitespace().nth(18)?.parse::<u64>().ok();
    read("diskstats").lines().filter_map(of_disk).sum()
}

/// Returns when what was written before is on its disk and the disks have nothing left to do, after some seconds in any case:
/// else whoever is measured next pays for what was left behind.
pub fn settle_disks() {
    rustix::fs::sync();
    let began = Instant::now();
    let mut done = disk_operations();
    while began.elapsed() < SETTLED_WITHIN {
        std::thread::sleep(QUIET_FOR);
        let now = disk_operations();
        if now == done {
            return;
        }
        done = now;
    }
}

/// Reads, writes, discards and cache flushes that all disks have completed since the machine's start.
fn disk_operations() -> u64 {
    let of_disk = |line: &str| -> u64 {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        [3, 7, 14, 18].iter().filter_map(|at| fields.get(*at)?.parse::<u64>().ok()).sum()
    };
    read("diskstats").lines().map(of_disk).sum()
}

/// As many open files as we may have; children inherit it. Root may have as many as the kernel has for one process.
pub fn raise_file_limit() -> Result<()> {
    let most = read("sys/fs/nr_open").trim().parse().ok();
    if rustix::process::setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most }).is_ok() {
        return Ok(());
    }
    let mut limit = rustix::process::getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    Ok(rustix::process::setrlimit(Resource::Nofile, limit)?)
}

/// How many partitions a node is given at most: 10,000, or 5,000 where not enough files may be open. Each keeps three.
pub fn many_partitions() -> u16 {
    let limit = rustix::process::getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    if limit < 40_000 { 5_000 } else { 10_000 }
}

/// The load that others put on the machine; figures taken under it are too low.
pub fn load_average() -> f64 {
    read("loadavg").split_ascii_whitespace().next().and_then(|text| text.parse().ok()).unwrap_or(f64::NAN)
}

/// Whether files under `dir` never reach a disk, so that syncing them would measure nothing.
pub fn is_memory_only(dir: &Path) -> Result<bool> {
    Ok(rustix::fs::statfs(dir)?.f_type == TMPFS_MAGIC)
}

fn first_line(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output();
    let text = output.ok().filter(|output| output.status.success()).map(|output| output.stdout).unwrap_or_default();
    match String::from_utf8_lossy(&text).lines().next() {
        Some(line) if !line.is_empty() => line.to_owned(),
        _ => "unknown".to_owned(),
    }
}

/// Java tells its version there.
fn first_line_of_errors(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output();
    let text = output.map(|output| output.stderr).unwrap_or_default();
    String::from_utf8_lossy(&text).lines().next().unwrap_or("none").to_owned()
}

fn proc_value(file: &str, key: &str) -> String {
    let text = read(file);
    let line = text.lines().find(|line| line.starts_with(key)).and_then(|line| line.split_once(':'));
    line.map_or_else(|| "unknown".to_owned(), |(_, value)| value.trim().to_owned())
}

fn read(file: &str) -> String {
    fs::read_to_string(Path::new("/proc").join(file)).unwrap_or_default()
}

const QUIET_FOR: Duration = Duration::from_millis(50);
const SETTLED_WITHIN: Duration = Duration::from_secs(5);
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
