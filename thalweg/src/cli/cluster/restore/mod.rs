//! `thalweg cluster restore`.

use std::fs::File;
use std::io::BufReader;
use std::path::PathBuf;

use clap::Args;
use thalweg_coordinator::shell::backup::Registries;

use crate::admin::failure::Failure;
use crate::cli::shared::output::note;
use crate::cli::shared::stopped_node::{StoppedNode, Target};

#[derive(Debug, Args)]
pub struct Restore {
    /// A file that `thalweg cluster backup` wrote
    file: PathBuf,
    #[command(flatten)]
    target: Target,
}

impl Restore {
    pub async fn run(self) -> Result<(), Failure> {
        let backup = File::open(&self.file).and_then(|file| Registries::from_backup(BufReader::new(file)));
        let backup = backup.map_err(|cause| Failure::from(cause).at(&self.file.display().to_string()))?;
        let node = StoppedNode::open(self.target.config()?)?;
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
        if stored_cluster == Some(backup_cluster)
            && stored.as_ref().is_some_and(|stored| stored.index() > backup.index())
        {
            note("This node's own store is newer than the backup: `thalweg coordinator recover` would lose less.");
        }
        self.target.replace_store(&node, &backup).await
    }
}
