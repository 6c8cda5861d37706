//! What was measured on: without it a figure means nothing.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use rand::RngExt;
use rustix::process::{Resource, Rlimit};

use crate::report::{Report, Table};
use crate::stats::{number, quantile};

/// Adds the section about the machine and the versions.
pub(crate) fn describe(
    report: &mut Report,
    binary: Option<&Path>,
    build: Option<&str>,
    dir: &Path,
    peers: &str,
    runs: usize,
) -> Result<()> {
    report.section("machine", "Machine and versions");
    let mut table = Table::new(&["what", "value"]);
    let mut row = |what: &str, value: String| table.row(vec![what.to_owned(), value]);
    let version = binary.map(|binary| first_line(&binary.to_string_lossy(), &["--version"]));
    row("binary", version.unwrap_or_else(|| "none".to_owned()));
    row("build", build.unwrap_or("unknown").to_owned());
    row("peers and clients", peers.to_owned());
    row("Java", first_line_of_errors("java", &["-version"]));
    row("processors", processors()?);
    row("memory", proc_value("meminfo", "MemTotal"));
    row("kernel", first_line("uname", &["-sr"]));
    row("file system", first_line("findmnt", &["-no", "FSTYPE", "-T", &dir.to_string_lossy()]));
    row("append and sync of 4 KiB", format!("{} ms", number(sync_ms(dir)?)));
    row("runs for a figure with a range", runs.to_string());
    report.table(&table);
    Ok(())
}

/// The sentence that ends a section which was measured apart from the others.
pub(crate) fn origin(binary: &Path, build: &str) -> Result<String> {
    let version = first_line(&binary.to_string_lossy(), &["--version"]);
    Ok(format!("Measured with {version} on {}. Build: {build}.", processors()?))
}

/// The name of the folder, such as `release`, if `binary` is where Cargo built it.
pub(crate) fn cargo_profile(binary: &Path) -> Option<String> {
    let binary = binary.canonicalize().ok()?;
    let folder = binary.parent().filter(|folder| folder.join(".cargo-lock").exists())?;
    Some(folder.file_name()?.to_string_lossy().into_owned())
}

fn processors() -> Result<String> {
    Ok(format!("{} x {}", std::thread::available_parallelism()?, proc_value("cpuinfo", "model name")))
}

/// The median time of a small append and its sync.
pub(crate) fn sync_ms(dir: &Path) -> Result<f64> {
    let path = dir.join("bare-fdatasync");
    let mut file = File::create(&path)?;
    let block = [0x5a; 4096];
    let mut micros = Vec::new();
    for _ in 0..200 {
        let began = Instant::now();
        file.write_all(&block)?;
        file.sync_data()?;
        micros.push(began.elapsed().as_secs_f64() * 1e6);
    }
    fs::remove_file(&path)?;
    Ok(quantile(&mut micros, 500) / 1000.0)
}

/// Writes and syncs a file of random bytes.
pub(crate) fn write_synced(path: &Path, bytes: u64) -> Result<()> {
    let mut file = File::create(path)?;
    let mut chunk = vec![0; 1 << 20];
    rand::rng().fill(chunk.as_mut_slice());
    let mut left = bytes;
    while left > 0 {
        let count = usize::try_from(left.min(chunk.len() as u64))?;
        file.write_all(&chunk[..count])?;
        left -= count as u64;
    }
    Ok(file.sync_data()?)
}

/// Writes to `bytes` of memory and frees them. A virtual machine may return free memory to its host, and the first write to
/// such a page costs several times the CPU. Linux reuses the pages that were freed last.
pub(crate) fn touch_memory(bytes: usize) {
    std::hint::black_box(vec![1_u8; bytes]);
}

/// Of all disks since the machine's start: what the kernel asked of them as a cache flush.
///
/// Kernel: Documentation/admin-guide/iostats.rst, field 16.
pub(crate) fn disk_flushes() -> u64 {
    let of_disk = |line: &str| line.split_ascii_whitespace().nth(18)?.parse::<u64>().ok();
    read("diskstats").lines().filter_map(of_disk).sum()
}

/// Waits until earlier writes are on disk and the disks are idle, for some seconds at most. Otherwise the next
/// measurement would pay for them.
pub(crate) fn settle_disks() {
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
pub(crate) fn raise_file_limit() -> Result<()> {
    let most = read("sys/fs/nr_open").trim().parse().ok();
    if rustix::process::setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most }).is_ok() {
        return Ok(());
    }
    let mut limit = rustix::process::getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    Ok(rustix::process::setrlimit(Resource::Nofile, limit)?)
}

/// Waits for a few seconds in which the processors neither work nor wait for a disk.
pub(crate) fn await_idle() -> Result<()> {
    let mut cores = 0.0;
    for _ in 0..IDLE_TRIES {
        let before = busy_seconds(&read("stat"));
        std::thread::sleep(IDLE_FOR);
        cores = (busy_seconds(&read("stat")) - before) / IDLE_FOR.as_secs_f64();
        if cores < IDLE_CORES_MAX {
            return Ok(());
        }
    }
    bail!("the machine is busy: {cores:.1} cores work without a load; stop the other programs, or leave out --write")
}

/// Of all processors, from the first line of /proc/stat. Its fourth figure is the idle time, and its unit is 10 ms.
fn busy_seconds(stat: &str) -> f64 {
    let ticks = stat.split_ascii_whitespace().skip(1).take(8).enumerate().filter(|(at, _)| *at != 3);
    ticks.filter_map(|(_, ticks)| ticks.parse::<f64>().ok()).sum::<f64>() / 100.0
}

/// Whether files under `dir` never reach a disk, so that syncing them would measure nothing.
pub(crate) fn is_memory_only(dir: &Path) -> Result<bool> {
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

const IDLE_FOR: Duration = Duration::from_secs(3);
const IDLE_TRIES: usize = 15;
/// Idle Kafka nodes take a part of this.
const IDLE_CORES_MAX: f64 = 0.25;
const QUIET_FOR: Duration = Duration::from_millis(50);
const SETTLED_WITHIN: Duration = Duration::from_secs(5);
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
