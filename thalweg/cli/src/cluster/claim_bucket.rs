//! `thalweg cluster claim-bucket`.
//!
//! Brokers never write a missing owner object again, because a lost mount or a wrong endpoint looks the same.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::restore::{backed_up_cluster, failed};
use thalweg_bucket::{Bucket, owner};
use thalweg_coordinator::shell::backup::Registries;
use thalweg_coordinator::shell::restore::bucket;
use thalweg_proto::v1::{BucketOwner, BucketRecord};

use super::backup::download;
use crate::shared::confirm::Confirm;
use crate::shared::connection::coordinators::Connect;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct ClaimBucket {
    /// The bucket's URL. The command needs the same credentials for it as a broker
    url: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connect: Connect,
}

impl ClaimBucket {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let store = Bucket::open_new(&self.url).map_err(|cause| Failure::usage(cause.to_string()))?;
        let metadata = Registries::from_backup(&self.connect.find().await?.call(download).await?[..])?;
        let BucketRecord { owner, recovery_index, is_read_only } = bucket::record(&metadata);
        if is_read_only {
            return Err(Failure::failed("this cluster only reads its bucket; restore it again without --read-only"));
        }
        if owner == 0 && recovery_index == 0 {
            return Err(Failure::failed(
                "this cluster has not claimed a bucket; name one with `thalweg cluster config set remote.storage.url URL`",
            ));
        }
        let own =
            BucketOwner { cluster_id: metadata.state().cluster_id().unwrap_or_default().to_owned(), recovery_index };
        if let Some(other) = backed_up_cluster(&store).await?.filter(|cluster| *cluster != own.cluster_id) {
            return Err(Failure::failed(format!("the bucket belongs to cluster {other}; use another prefix")));
        }
        note(&format!(
            "Cluster {} will accept {} as its bucket. Records whose objects are not there cannot be read, unless a broker \
             still has them on disk.",
            own.cluster_id, self.url
        ));
        self.confirm.ask()?;
        // A recovery has reset the number. Its index lies above all earlier numbers, and so new objects outrank the old
        // ones.
        let number = if owner == 0 { recovery_index } else { owner };
        owner::reinstate(&store, number, &own).await.map_err(failed)?;
        note("The bucket has this cluster's owner object. If its URL is new, set remote.storage.url now.");
        Ok(())
    }
}
