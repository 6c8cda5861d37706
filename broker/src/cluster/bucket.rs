//! This broker's access to the cluster's bucket.

use std::sync::Mutex;

use thalweg_bucket::{Bucket, BucketError};

use super::context::ClusterContext;

/// The client for the URL that was last used.
#[derive(Debug, Default)]
pub(crate) struct BucketAccess {
    opened: Mutex<Option<(String, Bucket)>>,
}

impl ClusterContext {
    /// Sends no request.
    pub(crate) fn bucket(&self) -> Result<Bucket, BucketError> {
        let image = self.next_image();
        let url =
            image.bucket_url().ok_or_else(|| BucketError::Unusable("remote.storage.url is not set".to_owned()))?;
        let mut opened = self.bucket_access.opened.lock().expect("no code panics while it holds this lock");
        match &*opened {
            Some((known, bucket)) if known == url => Ok(bucket.clone()),
            _ => Ok(opened.insert((url.to_owned(), Bucket::open(url)?)).1.clone()),
        }
    }

    /// Returns this cluster's owner number, if a request that began after this call shows no later claim.
    pub(crate) async fn confirm_owner(&self) -> Result<u64, BucketError> {
        Err(BucketError::NotOwner("PLACEHOLDER".to_owned()))
    }
}
