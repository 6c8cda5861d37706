//! Copies the cluster's metadata from the leading coordinator to the bucket.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_bucket::BucketError;
use thalweg_bucket::backups::{self, BackupId};
use thalweg_proto::v1::BackupRequest;
use thalweg_proto::v1::tiering_client::TieringClient;
use tokio::time::timeout;
use tracing::debug;

use super::{CALL_TIMEOUT, Maintenance, backup_file, failure};
use crate::cluster::coordinator_client::Lane;
use crate::cluster::rpc::in_time;
use crate::cluster::tier::bucket::Duty;
use crate::config::keys;
use crate::machine::image::Image;
use crate::machine::tier::bucket_maintenance::{BackupSchedule, expired_backups, needs_backup};

pub(super) struct Backups<'a> {
    task: Maintenance<'a>,
    schedule: BackupSchedule,
    /// As of the last step.
    image: Arc<Image>,
}

/// The coordinators' metadata, compared with the newest backup in the bucket.
enum Download {
    /// A backup has every change that was committed before it was requested, so another cluster stored the bucket's.
    Older,
    Skipped,
    /// A whole backup with its index.
    Newer(u64, Bytes),
}

impl<'a> Backups<'a> {
    pub(super) fn new(task: Maintenance<'a>) -> Backups<'a> {
        Backups {
            task,
            schedule: BackupSchedule::new(task.own.number, task.cluster.clock.mono(), rand::random()),
            image: Arc::default(),
        }
    }

    /// Runs a check if one is due. Returns the index up to which the bucket holds the metadata.
    pub(super) async fn step(&mut self) -> u64 {
        let Maintenance { cluster, own } = self.task;
        if std::mem::take(&mut cluster.bucket_status().may_lack_backup) {
            *self = Backups::new(self.task);
        }

        let before = std::mem::replace(&mut self.image, cluster.next_image().clone());
        if needs_backup(&before, &self.image) {
            self.schedule.changed(self.image.index);
        }
        drop(before);
        let (began, interval) = (cluster.clock.mono(), self.task.duration(keys::REMOTE_BACKUP_INTERVAL_MS));
        if let Some(rank) = self.task.rank().filter(|rank| self.schedule.is_check_due(began, *rank, interval)) {
            // The confirmation reports its own failure.
            let mut has_failed = cluster.confirm(own).await.is_err();
            if !has_failed {
                let outcome = self.check(rank, interval).await;
                has_failed = outcome.is_err();
                cluster.report_duty(Duty::Backup, outcome);
            }
            self.schedule.checked(began, cluster.clock.mono(), has_failed);
        }
        self.schedule.newest()
    }

    async fn check(&mut self, rank: u32, interval: Duration) -> Result<(), BucketError> {
        let Maintenance { cluster, own } = self.task;
        let bucket = cluster.bucket_at(&own.url)?;
        let mut listed = backups::list(&bucket).await?;
        let is_turn = self.schedule.listed(&listed, cluster.clock.mono(), rank, interval);
        let (as_of, mut stored) = (cluster.clock.wall(), None);
        let download = self.download(is_turn).await?;
        if matches!(download, Download::Older) {
            cluster.mark_outdated(own);
            return cluster.confirm(own).await;
        }
        if !is_turn {
            cluster.bucket_status().backed_up_at = None;
            return Ok(());
        }
        if let Download::Newer(index, file) = download {
            let (id, bytes) = (BackupId { owner: own.number, index }, file.len());
            bucket.put(&id.key(), vec![file]).await?;
            debug!(index, bytes, "the metadata is backed up in the bucket");
            listed.insert(listed.partition_point(|other| *other < id), id);
            stored = Some(index);
        }
        self.schedule.tried(stored, cluster.clock.mono());
        cluster.bucket_status().backed_up_at = self.schedule.is_active(rank).then_some(as_of);
        let expired: Vec<String> = expired_backups(&listed, own.number).into_iter().map(BackupId::key).collect();
        if !expired.is_empty() {
            cluster.confirm(own).await?;
            bucket.delete(expired).await?;
        }
        Ok(())
    }

    /// Reads only the header, unless it is this broker's turn and the metadata has changed. Offset commits do not pass through the
    /// feed, so only the header tells that.
    async fn download(&self, is_turn: bool) -> Result<Download, BucketError> {
        let call = self.task.cluster.coordinators.call_on(Lane::Backups, CALL_TIMEOUT, |channel| async move {
            in_time(PART_TIMEOUT, TieringClient::new(channel).backup_for_bucket(BackupRequest {})).await
        });
        let (mut parts, mut file) = (call.await.map_err(failure)?, Vec::new());
        loop {
            let part = timeout(PART_TIMEOUT, parts.message()).await;
            let part = part.map_err(|_| failure("the coordinator has stopped sending the backup"))?;
            let broken =
                |status: tonic::Status| failure(format!("the coordinator's backup ended: {}", status.message()));
            let Some(part) = part.map_err(broken)? else { break };
            if file.len() + part.bytes.len() > BYTES_MAX {
                return Err(failure(format!("the metadata exceeds the {} MiB of one backup", BYTES_MAX >> 20)));
            }
            file.extend_from_slice(&part.bytes);
            match backup_file::split_header(&file).map(|(header, _)| header.index.cmp(&self.schedule.newest())) {
                Some(Ordering::Less) => return Ok(Download::Older),
                Some(Ordering::Equal) => return Ok(Download::Skipped),
                Some(Ordering::Greater) if !is_turn => return Ok(Download::Skipped),
                Some(Ordering::Greater) | None => {}
            }
        }
        let verified = tokio::task::spawn_blocking(|| Some((backup_file::verified_index(&file)?, Bytes::from(file))));
        let backup = verified.await.map_err(failure)?;
        backup
            .map(|(index, file)| Download::Newer(index, file))
            .ok_or_else(|| failure("the coordinator's backup is incomplete"))
    }
}

const PART_TIMEOUT: Duration = Duration::from_secs(45);
/// A backup is one object, held in memory. A million committed offsets take about 100 MiB.
const BYTES_MAX: usize = 2 << 30;
