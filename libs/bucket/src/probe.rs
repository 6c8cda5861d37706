//! Checks that a cluster can use a bucket, before the cluster stores its URL.

mod copy;
mod endpoints;

use bytes::Bytes;
use thalweg_proto::v1::BucketOwner;

pub use self::copy::check_copy;
pub use self::endpoints::{Endpoints, is_valid_url};
use crate::connect::KEY_WRITE_INTERVAL;
use crate::{Bucket, BucketError, owner};

/// What the cluster will do with the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The cluster has no bucket, and will claim this one.
    Claim,
    /// The cluster has a bucket, and this must be the same one or a copy. Holds the owner number, which is 0 before the claim.
    Continue(u64),
    /// The cluster is read-only, so the probe writes nothing.
    Read,
}

/// Checks the owner, and then each kind of request on two objects that it deletes again. Concurrent probes need different `nonce`s.
///
/// # Errors
/// The first check that fails. Nothing is written to the bucket of another cluster.
pub async fn probe(bucket: &Bucket, cluster: &BucketOwner, purpose: Purpose, nonce: u128) -> Result<(), BucketError> {
    check_owner(owner::current(bucket).await.map_err(during("list"))?, cluster, purpose)?;
    if purpose == Purpose::Read {
        return Ok(());
    }
    let folder = format!("{PROBES}/{nonce:032x}");
    let keys = [1, 2].map(|number| format!("{folder}/{number}"));
    let checked = check_requests(bucket, &folder, &keys).await;
    let deleted = bucket.delete(keys.to_vec()).await.map_err(during("delete"));
    checked.and(deleted)?;
    require(bucket.list(&folder, None).await.map_err(during("list"))?.is_empty(), "lists objects that were deleted")
}

fn check_owner(found: Option<(u64, BucketOwner)>, cluster: &BucketOwner, purpose: Purpose) -> Result<(), BucketError> {
    let is_usable = match (found, purpose) {
        (Some((_, holder)), _) if holder.cluster_id != cluster.cluster_id => {
            return Err(BucketError::NotOwner(format!(
                "the bucket belongs to cluster {:.40}; use another prefix, or restore that cluster with \
                 `thalweg cluster restore --from URL`",
                holder.cluster_id.escape_debug().to_string()
            )));
        }
        (Some(_), Purpose::Read) | (None, Purpose::Claim) => true,
        (Some((_, holder)), _) if holder.recovery_index > cluster.recovery_index => {
            let message = "a restored copy of this cluster has taken over the bucket; use another prefix";
            return Err(BucketError::NotOwner(message.to_owned()));
        }
        (Some(_), Purpose::Claim | Purpose::Continue(0)) => true,
        (Some((found, holder)), Purpose::Continue(number)) => found == number && holder == *cluster,
        (None, Purpose::Continue(_) | Purpose::Read) => false,
    };
    let message = "the new location lacks this cluster's owner object; copy all objects there first. If the old bucket is \
                   lost, run `thalweg cluster claim-bucket URL` with the new URL first";
    is_usable.then_some(()).ok_or_else(|| BucketError::Unusable(message.to_owned()))
}

async fn check_requests(bucket: &Bucket, folder: &str, [first, second]: &[String; 2]) -> Result<(), BucketError> {
    let content = Bytes::from_static(b"thalweg checks this bucket");
    bucket.put(first, vec![content.clone()]).await.map_err(during("write"))?;
    let range = bucket.get_range(first, 8..14).await.map_err(during("read"))?;
    require(range == content[8..14], "returns the wrong bytes for a range")?;
    let created = bucket.create(second, content.clone()).await.map_err(during("conditionally write"))?;
    if bucket.is_remote() {
        tokio::time::sleep(KEY_WRITE_INTERVAL).await;
    }
    let kept = bucket.create(second, "a second write".into()).await.map_err(during("conditionally write"))?;
    let is_kept = created == content && kept == content;
    require(is_kept, "ignores conditional writes (If-None-Match), which fence a replaced cluster")?;
    for (after, expected) in [(None, &[first, second][..]), (Some(first.as_str()), &[second])] {
        let listed = bucket.list(folder, after).await.map_err(during("list"))?;
        let is_complete = listed.iter().map(|object| &object.key).eq(expected.iter().copied());
        require(is_complete, "does not list exactly the objects that were just written")?;
    }
    Ok(())
}

fn require(holds: bool, fault: &str) -> Result<(), BucketError> {
    holds.then_some(()).ok_or_else(|| BucketError::Unusable(format!("the store {fault}; use another store or version")))
}

/// Names the request, which tells the operator the missing permission.
fn during(verb: &'static str) -> impl Fn(BucketError) -> BucketError {
    move |error| match error {
        BucketError::Unavailable(cause) => BucketError::Unavailable(format!("cannot {verb} objects: {cause}")),
        error => BucketError::Unusable(format!("cannot {verb} objects: {error}")),
    }
}

const PROBES: &str = "probe";

#[cfg(test)]
mod tests {
    use super::Purpose::{Claim, Continue, Read};
    use super::*;

    fn cluster(id: &str, recovery_index: u64) -> BucketOwner {
        BucketOwner { cluster_id: id.to_owned(), recovery_index }
    }

    #[tokio::test]
    async fn a_probe_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        for bucket in [Bucket::in_memory(), Bucket::open(&format!("file://{}", dir.path().display())).unwrap()] {
            assert_eq!(probe(&bucket, &cluster("a", 0), Claim, 1).await, Ok(()));
            assert_eq!(bucket.list(PROBES, None).await, Ok(Vec::new()));
            assert_eq!(owner::current(&bucket).await, Ok(None));
        }
    }

    /// Method: a file takes the place of the probes' folder, so that every write fails.
    #[tokio::test]
    async fn only_a_read_only_cluster_accepts_a_bucket_that_refuses_writes() {
        let dir = tempfile::tempdir().unwrap();
        let bucket = Bucket::open(&format!("file://{}", dir.path().display())).unwrap();
        owner::claim(&bucket, &cluster("a", 0)).await.unwrap();
        std::fs::write(dir.path().join(PROBES), "").unwrap();
        let error = probe(&bucket, &cluster("a", 0), Claim, 1).await.unwrap_err().to_string();
        assert!(error.contains("cannot write objects"), "{error}");
        assert_eq!(probe(&bucket, &cluster("a", 7), Read, 1).await, Ok(()));
    }

    #[test]
    fn the_owner_object_decides_whether_a_cluster_may_use_the_bucket() {
        for (found, purpose, refusal) in [
            (None, Claim, None),
            (None, Continue(0), Some("copy all objects")),
            (None, Continue(2), Some("copy all objects")),
            (None, Read, Some("copy all objects")),
            (Some((1, "b", 0)), Claim, Some("belongs to cluster b")),
            (Some((2, "b", 5)), Continue(2), Some("belongs to cluster b")),
            (Some((1, "b", 0)), Read, Some("belongs to cluster b")),
            (Some((1, "a", 0)), Claim, None),
            (Some((1, "a", 0)), Continue(0), None),
            (Some((1, "a", 0)), Continue(2), Some("copy all objects")),
            (Some((1, "a", 5)), Continue(2), Some("copy all objects")),
            (Some((2, "a", 5)), Continue(2), None),
            (Some((3, "a", 9)), Claim, Some("restored copy")),
            (Some((3, "a", 9)), Continue(2), Some("restored copy")),
            (Some((3, "a", 9)), Read, None),
        ] {
            let holder = found.map(|(number, id, recovery_index)| (number, cluster(id, recovery_index)));
            let error = check_owner(holder, &cluster("a", 5), purpose).err().map(|error| error.to_string());
            assert_eq!(error.is_some(), refusal.is_some(), "{found:?} {purpose:?}: {error:?}");
            assert!(error.unwrap_or_default().contains(refusal.unwrap_or_default()), "{found:?} {purpose:?}");
        }
    }
}
