//! `thalweg cluster restore`.

mod effects;
mod from_bucket;

use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_common::file_argument;
use thalweg_common::format::list;
use thalweg_coordinator::shell::backup::Registries;
use thalweg_coordinator::shell::restore::bucket::make_read_only;

use crate::shared::output::{Format, note};
use crate::shared::stopped_node::{StoppedNode, Target};

#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// A file that `thalweg cluster backup` wrote, or - for standard input
    #[arg(required_unless_present = "from")]
    file: Option<PathBuf>,
    /// Restore the metadata and the records of tiered topics from this bucket, onto empty disks
    #[arg(long, value_name = "URL", conflicts_with_all = ["file", "without_brokers"])]
    from: Option<String>,
    /// For a drill: the restored cluster never changes the bucket
    #[arg(long)]
    read_only: bool,
    /// With --from: put all replicas on this many brokers [default: as many as before]
    #[arg(long, value_name = "N", conflicts_with = "file", value_parser = clap::value_parser!(u16).range(1..))]
    broker_count: Option<u16>,
    /// With --from: these groups write nothing to the cluster, so they resume at their newest offsets and repeat less
    #[arg(long, value_name = "GROUPS", conflicts_with = "file", value_delimiter = ',')]
    keep_offsets: Vec<String>,
    /// With --from: read all records to find corrupt objects, also in a bucket of over 1 GiB
    #[arg(long, conflicts_with = "file")]
    verify: bool,
    /// With --from: the format of what is restored; wide has a row for each partition [default: table]
    #[arg(long, value_enum, ignore_case = true, conflicts_with = "file")]
    format: Option<Format>,
    #[command(flatten)]
    target: Target,
}

impl Restore {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        match &self.file {
            Some(file) => self.run_with(file).await,
            None => self.run_from(self.from.as_deref().unwrap_or_default()).await,
        }
    }

    async fn run_with(&self, file: &Path) -> Result<(), Failure> {
        let mut backup =
            read_backup(file).map_err(|cause| Failure::from(cause).at(&file_argument::input_name(file)))?;
        if self.read_only {
            make_read_only(&mut backup).map_err(|cause| Failure::from(cause).at("--read-only"))?;
            note("The restored cluster only reads the bucket, and refuses producers on tiered topics.");
        }
        let node = StoppedNode::open(self.target.config()?)?;
        check_cluster(&node, &backup)?;
        if self.read_only && self.target.would_await_own_broker(&node) {
            return Err(Failure::failed(format!(
                "this node has no logs, and the cluster would wait for the backup's brokers. For a drill on empty disks, run \
                 `thalweg cluster restore --from URL --read-only`. Otherwise copy a broker's data here first, or name the \
                 brokers that will not start with --without-brokers; the backup has {}",
                list(backup.state().brokers().map(|(id, _)| id.0))
            )));
        }
        self.target.replace_store(&node, &backup).await
    }
}

fn read_backup(file: &Path) -> io::Result<Registries> {
    let mut input = BufReader::new(file_argument::open_binary(file)?);
    if file_argument::is_dash(file) && input.fill_buf()?.is_empty() {
        return Err(io::Error::other(file_argument::EMPTY));
    }
    Registries::from_backup(input)
}

/// Refuses a node with data of another cluster.
fn check_cluster(node: &StoppedNode, backup: &Registries) -> Result<(), Failure> {
    let stored = node.stored_registries().ok();
    let stored_cluster = stored.as_ref().and_then(|stored| stored.state().cluster_id());
    let cluster = node.broker.as_ref().map(|broker| broker.cluster_id.as_str()).or(stored_cluster);
    let backup_cluster = backup.state().cluster_id().unwrap_or_default();
    if let Some(cluster) = cluster.filter(|cluster| *cluster != backup_cluster) {
        return Err(Failure::failed(format!(
            "the backup is of cluster {backup_cluster} and this node belongs to cluster {cluster}; use a backup of that \
             cluster, or an empty data directory"
        )));
    }
    if stored_cluster == Some(backup_cluster) && stored.as_ref().is_some_and(|stored| stored.index() > backup.index()) {
        note("This node's own store is newer than the backup: `thalweg coordinator recover` would lose less.");
    }
    Ok(())
}
