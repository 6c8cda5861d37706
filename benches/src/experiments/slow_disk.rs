//! Thalweg with many partitions on a disk with few operations a second and slow syncs.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};

use super::{Bench, FIXED_RATE, FIXED_RATE_BYTES, Node, series};
use crate::aims::Aim;
use crate::load::StockLoad;
use crate::machine::write_synced;
use crate::process::Process;
use crate::report::{Report, Table};
use crate::servers::Thalweg;
use crate::stats::{mb_per_s, number};

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    report.section("slow-disk", "A slow disk");
    if !rustix::process::geteuid().is_root() {
        report.paragraph("Not measured: the limit on disk writes needs root.");
        return Ok(());
    }
    let library = &bench.software.get("slow-sync").map_err(|reason| anyhow!(reason))?.place;
    let folder = tempfile::tempdir_in(&bench.dir)?;
    // Declared before the node, so that it is removed after the node has ended.
    let limit = WriteLimit::new(folder.path())?;
    let mut command = Command::new(&node.binary);
    command.env("LD_PRELOAD", library);
    let cluster = Thalweg::start_as(command, folder.path(), &[])?;
    let (targets, process) = ([cluster.target()], cluster.processes().0[0]);
    ensure!(process.read("maps")?.contains("slow-sync"), "syncs are not delayed: the binary is statically linked");
    let fixed = bench.stock_load("slow-disk", FIXED_RATE)?;
    let top = StockLoad { duration: 2 * fixed.duration, ..bench.stock_load("slow-disk", 0)? };
    fixed.create(&targets[0], 1000)?;
    limit.apply(process)?;
    let fixed = bench.turns(FIXED_RATE_BYTES, &targets, |target| fixed.measure(target))?;
    let top = bench.turns(bench.top_rate_bytes(), &targets, |target| top.measure(target))?;
    cluster.kill()?;
    let (began, bytes) = (Instant::now(), bench.limits().bytes / 2);
    write_synced(&folder.path().join("sequential"), bytes)?;
    let bandwidth = mb_per_s(bytes, began.elapsed().as_secs_f64());

    report.paragraph(&format!(
        "The stock load on one Thalweg node with 1,000 partitions. A cgroup limits the node to 3,000 disk writes a second, and \
         each sync takes 1 ms longer, as on a small cloud volume. Producers send for {} s at the top rate. The last column is \
         one sequential write and sync without the limit.",
        2 * bench.turn.as_secs()
    ));
    let rate = series(&top[0], |run| run.records_per_s * 1024.0 / 1e6);
    let mut table = Table::new(&["top rate, MB/s", "p99 at 10,000/s, ms", "the disk, MB/s"]);
    table.row(vec![rate.show(), series(&fixed[0], |run| run.p99_ms).show(), number(bandwidth)]);
    report.table(&table);
    report.judge(&Aim::SLOW_DISK, "1 x 1000", rate.median());
    report.judge(&Aim::SLOW_DISK_GOAL, "1 x 1000", rate.median() / bandwidth);
    Ok(())
}

/// A cgroup that limits the writes a second to one disk.
struct WriteLimit(PathBuf);

impl WriteLimit {
    fn new(folder: &Path) -> Result<WriteLimit> {
        let id = fs::metadata(folder)?.dev();
        let mut device = PathBuf::from(format!("/sys/dev/block/{}:{}", rustix::fs::major(id), rustix::fs::minor(id)));
        if device.join("partition").exists() {
            device.push("..");
        }
        let device = fs::read_to_string(device.join("dev")).context("--dir is not on a block device")?;
        let (parent, file, key) = match Path::new("/sys/fs/cgroup/blkio") {
            version_1 if version_1.is_dir() => (version_1, "blkio.throttle.write_iops_device", ""),
            _ => (Path::new("/sys/fs/cgroup"), "io.max", "wiops="),
        };
        let limit = WriteLimit(parent.join(format!("thalweg-bench-{}", std::process::id())));
        fs::create_dir(&limit.0).context("cannot create a cgroup")?;
        fs::write(limit.0.join(file), format!("{} {key}{WRITES_PER_S}", device.trim()))?;
        Ok(limit)
    }

    fn apply(&self, process: Process) -> Result<()> {
        Ok(fs::write(self.0.join("cgroup.procs"), process.pid.to_string())?)
    }
}

impl Drop for WriteLimit {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

const WRITES_PER_S: u32 = 3_000;
