//! `thalweg cluster backup`: the registries of a running cluster, as of one moment, in a file.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_common::file_argument;
use thalweg_coordinator::shell::backup::Registries;
use thalweg_proto::v1::BackupRequest;
use thalweg_proto::v1::recovery_client::RecoveryClient;
use thalweg_world::whole_file::{self, Access};
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::shared::confirm::Confirm;
use crate::shared::connection::coordinators::{Connect, with_timeout};
use crate::shared::output;
use crate::shared::stopped_node::summary;

#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// The file to write, or - for standard output; an existing one is replaced only after confirmation
    file: PathBuf,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connect: Connect,
}

impl Backup {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let name = file_argument::output_name(&self.file);
        let is_piped = file_argument::is_dash(&self.file);
        file_argument::check_binary_output(&self.file).map_err(|cause| Failure::usage(cause.to_string()))?;
        if !is_piped && let Ok(existing) = fs::symlink_metadata(&self.file) {
            if !existing.is_file() {
                return Err(Failure::usage(format!(
                    "{name} is not a regular file; name the file to write, or - for standard output"
                )));
            }
            output::note(&format!("{name} exists and will be replaced."));
            self.confirm.ask()?;
        }
        let bytes = self.connect.find().await?.call(download).await?;
        let registries = Registries::from_backup(&bytes[..])?;
        if is_piped {
            file_argument::write_to_stdout(&bytes)?;
        } else {
            whole_file::replace(&self.file, &bytes, Access::Owner).map_err(|cause| Failure::from(cause).at(&name))?;
        }
        output::note(&format!("wrote {name}: {}\nThe records of topics are not part of it.", summary(&registries)));
        Ok(())
    }
}

pub(super) async fn download(channel: Channel) -> Result<Response<Vec<u8>>, Status> {
    let mut parts = RecoveryClient::new(channel).backup(with_timeout(BackupRequest {})).await?.into_inner();
    let mut bytes = Vec::new();
    let stalled = |_| Status::deadline_exceeded("the download has stalled");
    while let Some(part) = tokio::time::timeout(PART_TIMEOUT, parts.message()).await.map_err(stalled)?? {
        bytes.extend_from_slice(&part.bytes);
    }
    Ok(Response::new(bytes))
}

const PART_TIMEOUT: Duration = Duration::from_secs(45);
