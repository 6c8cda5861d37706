//! Reads from a bucket what a restore needs: its owner, the newest intact backup, and every partition's head.

mod holes;
pub mod report;
#[cfg(test)]
mod tests;
pub mod transactions;

use std::collections::BTreeMap;
use std::io::ErrorKind;

use futures_util::{StreamExt, TryStreamExt, stream};
use thalweg_broker::config::Properties;
use thalweg_bucket::backups::BackupId;
use thalweg_bucket::folder::Folder;
use thalweg_bucket::footer::NODE_DEFAULTS;
use thalweg_bucket::layout::{PartitionFolder, TOPICS, rank, topic_folder};
use thalweg_bucket::{Bucket, BucketError, backups, discovery, owner, remains};
use thalweg_coordinator::shell::backup::Registries;
use thalweg_coordinator::shell::restore::bucket::{self, Contents, Restoration};
use thalweg_model::{PartitionIndex, TopicId};
use thalweg_proto::v1::{BucketHead, BucketOwner, ObjectFooter, ObjectId};

use self::holes::Holes;
use self::transactions::{Decided, Writer};
use super::Notes;
use super::failure::Failure;

pub struct Survey {
    pub owner: BucketOwner,
    pub backup: Registries,
    backup_id: BackupId,
    pub contents: Contents,
    writers: BTreeMap<PartitionKey, Vec<Writer>>,
    holes: Holes,
    /// Damage that makes the restore lose more than usual.
    pub warnings: Notes,
}

type PartitionKey = (TopicId, i32);

impl Survey {
    /// Compares each head with its objects. `verifies_all`: reads all records, however many there are.
    pub async fn find_holes(&mut self, bucket: &Bucket, verifies_all: bool) -> Result<(), Failure> {
        self.holes = holes::find(bucket, &self.contents.heads, verifies_all).await.map_err(failed)?;
        self.contents.with_holes = self.holes.partitions.keys().copied().collect();
        Ok(())
    }
}

/// Changes nothing. The backup is read first, so the listing has every object that its heads name.
pub async fn survey(bucket: &Bucket, url: &str) -> Result<Survey, Failure> {
    let owner = owner::current(bucket).await.map_err(failed)?.map(|(_, owner)| owner);
    let mut warnings = Notes::new();
    let (backup_id, backup) = newest_backup(bucket, owner.as_ref(), &mut warnings).await?;
    let owner = owner.unwrap_or_else(|| {
        warnings.push("the bucket has no owner object, so other old objects may be missing too".to_owned());
        let cluster_id = backup.state().cluster_id().unwrap_or_default().to_owned();
        BucketOwner { cluster_id, recovery_index: bucket::record(&backup).recovery_index }
    });
    let stale = BTreeMap::from_iter(bucket::heads(&backup).filter_map(|head| Some((key_of(&head)?, head))));
    let mut found = footers(bucket, &backup, &stale).await?;
    let node_defaults = take_node_defaults(&mut found);
    let writers = found.iter_mut().map(|(key, footer)| (*key, transactions::take_writers(footer))).collect();
    let mut contents =
        Contents { url: url.to_owned(), backup_owner: backup_id.owner, node_defaults, ..Contents::default() };
    contents.last_markers = transactions::last_markers(&writers);
    for (id, index) in roll_forward(stale.clone(), found, &mut contents) {
        contents.incomplete.insert((id, index));
        let name = backup.state().topic_name(id).unwrap_or_default();
        let end = stale[&(id, index)].end_offset;
        warnings.push(format!(
            "{name}:{index} had newer objects at the time of the backup, and they are missing; it ended at offset {end}"
        ));
    }
    Ok(Survey { owner, backup, backup_id, contents, writers, holes: Holes::default(), warnings })
}

fn key_of(head: &BucketHead) -> Option<PartitionKey> {
    Some((TopicId(head.topic_id[..].try_into().ok()?), head.partition))
}

/// Takes the offsets of groups other than `kept` from ever older backups, until one precedes the end of every partition. Returns the
/// transactions that this backup has as decided, or none without such a backup.
pub async fn rewind(
    bucket: &Bucket,
    survey: &Survey,
    restoration: &mut Restoration,
    kept: &[String],
) -> Result<Decided, Failure> {
    if restoration.merged.groups.is_backup_safe {
        return Ok(transactions::decided(&survey.backup));
    }
    // Under an earlier owner, the same offsets may have been those of other records.
    let is_older = |id: &BackupId| id.owner == survey.backup_id.owner && *id < survey.backup_id;
    for id in backups::list(bucket).await.map_err(failed)?.into_iter().rev().filter(is_older) {
        let older = match bucket.get(&id.key()).await {
            Ok(bytes) => Registries::from_backup(&bytes[..]).ok(),
            Err(BucketError::Missing { .. } | BucketError::Corrupt { .. }) => None,
            Err(cause) => return Err(failed(cause)),
        };
        let Some(older) = older.filter(|older| older.state().cluster_id() == survey.backup.state().cluster_id()) else {
            continue;
        };
        restoration.rewind(&older, kept);
        if restoration.merged.groups.is_backup_safe {
            return Ok(transactions::decided(&older));
        }
    }
    Ok(Decided::new())
}

pub fn failed(cause: BucketError) -> Failure {
    Failure::failed(cause.to_string())
}

/// The cluster of the newest intact backup; `None` if the bucket has none.
pub async fn backed_up_cluster(bucket: &Bucket) -> Result<Option<String>, Failure> {
    if backups::list(bucket).await.map_err(failed)?.is_empty() {
        return Ok(None);
    }
    let (_, backup) = newest_backup(bucket, None, &mut Notes::new()).await?;
    Ok(backup.state().cluster_id().map(str::to_owned))
}

async fn newest_backup(
    bucket: &Bucket,
    owner: Option<&BucketOwner>,
    warnings: &mut Notes,
) -> Result<(BackupId, Registries), Failure> {
    for id in backups::list(bucket).await.map_err(failed)?.into_iter().rev() {
        let key = id.key();
        let cause = match bucket.get(&key).await.map(|bytes| Registries::from_backup(&bytes[..])) {
            Ok(Ok(backup)) if owner.is_none_or(|owner| backup.state().cluster_id() == Some(&owner.cluster_id)) => {
                return Ok((id, backup));
            }
            Ok(Ok(_)) => "it is of another cluster".to_owned(),
            Ok(Err(cause)) if cause.kind() == ErrorKind::Unsupported => return Err(Failure::from(cause).at(&key)),
            Ok(Err(cause)) => cause.to_string(),
            Err(cause @ (BucketError::Missing { .. } | BucketError::Corrupt { .. })) => cause.to_string(),
            Err(cause) => return Err(failed(cause)),
        };
        warnings.push(format!("the backup {key} is skipped: {cause}"));
    }
    if owner.is_none() && warnings.is_empty() {
        return Err(Failure::not_found(
            "no cluster has used this bucket; give the value of remote.storage.url, with its prefix",
        ));
    }
    let skipped: String = warnings.iter().map(|warning| format!("; {warning}")).collect();
    Err(Failure::not_found(format!("the bucket has no usable backup of the metadata{skipped}")))
}

/// The newest footer of each partition, without its tables. Deleted topics are left out.
async fn footers(
    bucket: &Bucket,
    backup: &Registries,
    stale: &BTreeMap<PartitionKey, BucketHead>,
) -> Result<BTreeMap<PartitionKey, ObjectFooter>, Failure> {
    let deleted = bucket::deleted(backup);
    let names = bucket.folders(TOPICS).await.map_err(failed)?;
    let ids = names.iter().filter_map(|name| {
        let id = TopicId(u128::from_str_radix(name, 16).ok()?.to_be_bytes());
        (topic_folder(id) == format!("{TOPICS}/{name}") && !deleted.contains(&id)).then_some(id)
    });
    let listings = stream::iter(Vec::from_iter(ids)).map(|id| async move {
        let names = bucket.folders(&topic_folder(id)).await?;
        Ok(Vec::from_iter(names.iter().filter_map(|name| Some((id, name.parse().ok().filter(|index| *index >= 0)?)))))
    });
    let keys: Vec<PartitionKey> = listings.buffer_unordered(REQUESTS_AT_ONCE).try_concat().await.map_err(failed)?;
    let reads = stream::iter(keys)
        .map(|key| async move { (key, footer(bucket, key, stale.get(&key).and_then(|head| head.newest?.id)).await) });
    let mut reads = reads.buffer_unordered(REQUESTS_AT_ONCE);
    let (mut found, mut corrupt) = (BTreeMap::new(), Vec::new());
    while let Some((key, read)) = reads.next().await {
        match read {
            Ok(footer) => found.extend(footer.map(|footer| (key, footer))),
            Err(cause @ BucketError::Corrupt { .. }) => corrupt.push(format!("{cause}\n")),
            Err(cause) => return Err(failed(cause)),
        }
    }
    if corrupt.is_empty() {
        return Ok(found);
    }
    corrupt.sort();
    Err(Failure::failed(format!(
        "{}Put back an intact copy of each. To restore without an object's records, move it out of the bucket",
        corrupt.concat()
    )))
}

async fn footer(
    bucket: &Bucket,
    (id, index): PartitionKey,
    backed_up: Option<ObjectId>,
) -> Result<Option<ObjectFooter>, BucketError> {
    let (folder, mut attempt) = (Folder::new(bucket.clone(), PartitionFolder::new(id, PartitionIndex(index))), 1);
    let found = loop {
        match remains::restorable(&folder, backed_up).await {
            // A cluster that still runs has replaced the object since the listing.
            Err(BucketError::Missing { .. }) if attempt < ATTEMPTS_MAX => attempt += 1,
            result => break result?,
        }
    };
    Ok(found.map(|ObjectFooter { head, topic, partition_count, replication_factor, configs, producers, .. }| {
        let head = head.map(|head| BucketHead { topic_id: id.0.to_vec().into(), partition: index, ..head });
        ObjectFooter { head, topic, partition_count, replication_factor, configs, producers, ..ObjectFooter::default() }
    }))
}

/// Leaves only topic keys in the footers, and returns the valid properties of the one that was uploaded last.
fn take_node_defaults(found: &mut BTreeMap<PartitionKey, ObjectFooter>) -> BTreeMap<String, String> {
    let taken = found.values_mut().map(|footer| {
        let newest = footer.head.as_ref().and_then(|head| head.newest).unwrap_or_default();
        let defaults = NODE_DEFAULTS.into_iter().filter_map(|key| footer.configs.remove_entry(key));
        ((newest.id.unwrap_or_default().owner, newest.uploaded_at_ms), BTreeMap::from_iter(defaults))
    });
    let (_, mut defaults) = taken.max().unwrap_or_default();
    defaults.retain(|key, value| Properties::default().set(key, value).is_ok());
    defaults
}

/// Fills the heads and footers of `contents`. Returns the partitions whose head in the backup names an object that is gone.
fn roll_forward(
    mut stale: BTreeMap<PartitionKey, BucketHead>,
    mut found: BTreeMap<PartitionKey, ObjectFooter>,
    contents: &mut Contents,
) -> Vec<PartitionKey> {
    let rank_of = |head: &BucketHead| head.newest.and_then(|newest| newest.id).map(rank);
    let mut incomplete = Vec::new();
    for key in found.keys() {
        stale.entry(*key).or_default();
    }
    for (key, mut head) in stale {
        let footer = found.remove(&key);
        let newest = footer.as_ref().and_then(|footer| footer.head.as_ref());
        let is_newer = newest.and_then(rank_of) > rank_of(&head);
        if newest.and_then(rank_of) < rank_of(&head) {
            incomplete.push(key);
            head.newest = None;
            if newest.is_none() {
                (head.log_start_offset, head.trimmed_bytes) = (head.end_offset, head.uploaded_bytes);
                (head.last_epoch, head.max_timestamp) = (-1, -1);
            }
        }
        contents.heads.push(discovery::roll_forward(&head, newest));
        contents.footers.extend(footer.filter(|_| is_newer));
    }
    incomplete
}

const REQUESTS_AT_ONCE: usize = 32;
const ATTEMPTS_MAX: u32 = 3;
