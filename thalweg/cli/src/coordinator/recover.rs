//! `thalweg coordinator recover`.

use clap::Args;
use thalweg_admin::failure::Failure;

use crate::shared::stopped_node::{StoppedNode, Target};

#[derive(Debug, Args)]
pub(crate) struct Recover {
    #[command(flatten)]
    target: Target,
}

impl Recover {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let config = self.target.config()?;
        if !config.data_dir.is_dir() {
            return Err(Failure::not_found(format!("there is no data directory {}", config.data_dir.display())));
        }
        let node = StoppedNode::open(config)?;
        self.target.replace_store(&node, &node.best_registries()?).await
    }
}
