//! Requests to an object store.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, PutPayload};

use crate::BucketError;

/// Keys are relative to the prefix in the bucket's URL. Every request has a time limit.
#[derive(Clone, Debug)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listed {
    pub key: String,
    pub bytes: u64,
}

impl Bucket {
    /// Sends no request.
    pub fn open(url: &str) -> Result<Bucket, BucketError> {
        let path = url.strip_prefix("file://").ok_or_else(|| BucketError::Unusable("not a file URL".to_owned()))?;
        let store = object_store::local::LocalFileSystem::new_with_prefix(path).map_err(|cause| error("", cause))?;
        Ok(Bucket { store: Arc::new(store) })
    }

    pub fn in_memory() -> Bucket {
        Bucket { store: Arc::new(object_store::memory::InMemory::new()) }
    }

    /// Stores the concatenation of `parts` in one request. It is durable on success.
    pub async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        let payload: PutPayload = parts.into_iter().collect();
        self.store.put(&Path::from(key), payload).await.map(drop).map_err(|cause| error(key, cause))
    }

    /// Stores `bytes` unless the key exists. Returns the object's content afterwards.
    pub async fn create(&self, key: &str, bytes: Bytes) -> Result<Bytes, BucketError> {
        match self.store.put_opts(&Path::from(key), bytes.into(), PutMode::Create.into()).await {
            Ok(_) | Err(object_store::Error::AlreadyExists { .. }) => self.get(key).await,
            Err(cause) => Err(error(key, cause)),
        }
    }

    pub async fn get(&self, key: &str) -> Result<Bytes, BucketError> {
        let found = self.store.get(&Path::from(key)).await.map_err(|cause| error(key, cause))?;
        found.bytes().await.map_err(|cause| error(key, cause))
    }

    /// Exactly the bytes of `range`, which must not be empty.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        self.store.get_range(&Path::from(key), range).await.map_err(|cause| error(key, cause))
    }

    /// All objects below `folder` with keys above `after`, in the order of keys.
    pub async fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>, BucketError> {
        let prefix = Path::from(folder);
        let found = match after {
            Some(after) => self.store.list_with_offset(Some(&prefix), &Path::from(after)),
            None => self.store.list(Some(&prefix)),
        };
        let found = found.map_ok(|object| Listed { key: object.location.into(), bytes: object.size });
        let mut all: Vec<Listed> = found.try_collect().await.map_err(|cause| error(folder, cause))?;
        all.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(all)
    }

    /// The names of the folders directly in `folder`.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>, BucketError> {
        let found = self.store.list_with_delimiter(Some(&Path::from(folder))).await;
        let prefixes = found.map_err(|cause| error(folder, cause))?.common_prefixes;
        Ok(prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    /// A missing object is no error.
    pub async fn delete(&self, keys: Vec<String>) -> Result<(), BucketError> {
        let mut results = self.store.delete_stream(stream::iter(keys).map(|key| Ok(Path::from(key))).boxed());
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(cause) => return Err(error("", cause)),
            }
        }
        Ok(())
    }
}

fn error(key: &str, cause: object_store::Error) -> BucketError {
    match cause {
        object_store::Error::NotFound { .. } => BucketError::Missing { key: key.to_owned() },
        cause => BucketError::Unavailable(cause.to_string()),
    }
}
