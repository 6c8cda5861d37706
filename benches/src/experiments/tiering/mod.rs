//! The experiments with tiered storage.

pub mod drain;
pub mod objects;
pub mod replay;
pub mod uploads;

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use thalweg_tests::S3;

use super::Node;
use super::cli::Cli;
use crate::servers::{Cluster, Thalweg};

impl Cli<'_> {
    /// `settings` are `key=value`, separated by spaces.
    fn configure(&self, topic: &str, settings: &str) -> Result<()> {
        self.run(&format!("topic alter {topic} --set {}", settings.replace(' ', " --set "))).map(drop)
    }

    /// One field of each partition's tiering state, as its leader reports it. `None` until all leaders do.
    fn tier_values(&self, topic: &str, field: &str) -> Result<Option<Vec<u64>>> {
        let described = self.json(&format!("topic describe {topic}"))?;
        let partitions = described[0]["partitions"].as_array().context("`topic describe` lists no partitions")?;
        Ok(partitions.iter().map(|partition| partition["tier"][field].as_u64()).collect())
    }

    /// Waits until `field` is at most `limit` in every partition.
    fn await_at_most(&self, topic: &str, field: &str, limit: u64) -> Result<()> {
        let began = Instant::now();
        while !self.tier_values(topic, field)?.is_some_and(|values| values.iter().all(|value| *value <= limit)) {
            ensure!(began.elapsed() < UPLOADED_WITHIN, "{field} of {topic} stays above {limit}");
            std::thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }
}

/// One node whose bucket is `s3`.
fn start_with<'a>(s3: &S3, node: &'a Node, folder: &Path, settings: &[&str]) -> Result<(Cluster, Cli<'a>)> {
    let mut command = Command::new(&node.binary);
    command.envs(s3.variables());
    let cluster = Thalweg::start_as(command, folder, settings)?;
    let cli = Cli { binary: &node.binary, target: cluster.target() };
    cli.run(&format!("cluster config set remote.storage.url {}", s3.url()))?;
    Ok((cluster, cli))
}

/// Only shortens the wait until uploaded segments leave the disk.
const QUICK_EVICTION: &str = "log.retention.check.interval.ms=1000";
const MIB: u64 = 1 << 20;
const UPLOADED_WITHIN: Duration = Duration::from_secs(180);
