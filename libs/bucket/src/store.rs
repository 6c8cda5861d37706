//! Requests to an object store.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fmt, io};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use object_store::path::Path;
use object_store::{GetOptions, GetResult, GetResultPayload, ObjectStore, PutMode, PutPayload};
use tokio::runtime::Handle;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::counters::{DELETE, GET, Kind, LIST, PUT};
use crate::directory::{Children, Directory};
use crate::environment::Environment;
use crate::hedge::{Hedge, Parts};
use crate::location::Location;
use crate::{BucketError, cause, connect, threads};

/// Keys are relative to the prefix in the bucket's URL. A request ends if it stalls, and has a few quick retries.
/// A write that fails or is cancelled may still take effect.
#[derive(Clone)]
pub struct Bucket {
    client: Arc<Client>,
    timeout: Duration,
}

#[derive(Clone, Debug, Eq)]
#[non_exhaustive]
pub struct Listed {
    pub key: String,
    pub bytes: u64,
    pub(crate) written_at: SystemTime,
}

/// An object equals its copy in another bucket.
impl PartialEq for Listed {
    fn eq(&self, other: &Listed) -> bool {
        (&self.key, self.bytes) == (&other.key, other.bytes)
    }
}

struct Client {
    url: String,
    store: Arc<dyn ObjectStore>,
    directory: Option<Directory>,
    login: Option<connect::Login>,
    environment: Environment,
    /// `None`: requests run in the caller's task.
    threads: Option<Handle>,
    /// For downloads that stall after their response has begun.
    hedge: Hedge,
}

/// What came next in a download.
struct Arrival {
    /// `None` at the end.
    part: Option<Bytes>,
    /// The rest of the body, if `part` comes from a new request.
    resumed: Option<Parts<object_store::Error>>,
}

/// Why a request failed, before its key is added and its secrets are removed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Store(#[from] object_store::Error),
    #[error(transparent)]
    Login(object_store::Error),
    #[error(transparent)]
    Directory(#[from] io::Error),
    #[error("the store did not answer in time")]
    Late(#[from] Elapsed),
    #[error("{0}")]
    Corrupt(&'static str),
    #[error("{0}")]
    Other(&'static str),
}

impl Bucket {
    /// Takes credentials from the process's environment. Sends no request. The directory of a `file://` URL must exist.
    pub fn open(url: &str) -> Result<Bucket, BucketError> {
        Bucket::open_with(url, Environment::of_process())
    }

    /// As [`Bucket::open`], for a location that need not hold objects yet: a missing directory is created.
    pub fn open_new(url: &str) -> Result<Bucket, BucketError> {
        if let Location::Directory(root) = Location::parse(url)? {
            Directory::create(&root).map_err(|cause| BucketError::Unusable(format!("cannot open {url}: {cause}")))?;
        }
        Bucket::open(url)
    }

    /// As [`Bucket::open`], with these variables in place of the environment.
    pub fn open_with(url: &str, variables: impl IntoIterator<Item = (String, String)>) -> Result<Bucket, BucketError> {
        let environment = Environment::new(variables);
        let unusable = |why: String| BucketError::Unusable(format!("cannot open {url}: {}", environment.redact(&why)));
        let (store, directory, login): (Arc<dyn ObjectStore>, _, _) = match Location::parse(url)? {
            Location::Directory(root) => {
                let (directory, store) = Directory::open(&root).map_err(|cause| unusable(cause.to_string()))?;
                (Arc::new(store), Some(directory), None)
            }
            Location::Remote(remote) => {
                let (store, login) = connect::connect(&remote, &environment).map_err(unusable)?;
                (store, None, Some(login))
            }
        };
        let client = Client {
            url: url.to_owned(),
            store,
            directory,
            login,
            environment,
            threads: Some(threads::start()?),
            hedge: Hedge::default(),
        };
        Ok(Bucket { client: Arc::new(client), timeout: TIMEOUT })
    }

    pub fn in_memory() -> Bucket {
        let store = Arc::new(object_store::memory::InMemory::new());
        let (url, environment) = ("memory".to_owned(), Environment::default());
        Bucket {
            client: Arc::new(Client {
                url,
                store,
                directory: None,
                login: None,
                environment,
                threads: None,
                hedge: Hedge::default(),
            }),
            timeout: TIMEOUT,
        }
    }

    /// Sets how long a request may make no progress; 30 s by default.
    pub fn with_timeout(self, timeout: Duration) -> Bucket {
        Bucket { timeout, ..self }
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.client.login.is_some()
    }

    /// Stores the concatenation of `parts` in one request. It is durable on success.
    pub async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        self.write(key, parts.into_iter().collect(), PutMode::Overwrite).await
    }

    /// Stores `bytes` unless the key exists. Returns the object's content afterwards.
    pub async fn create(&self, key: &str, bytes: Bytes) -> Result<Bytes, BucketError> {
        let bytes_max = CREATED_BYTES_MAX.max(bytes.len() as u64);
        self.write(key, bytes.into(), PutMode::Create).await?;
        // A conflict may be with this request's own retry, or with a concurrent one that then failed.
        self.get_at_most(key, bytes_max).await.map_err(|error| match error {
            BucketError::Missing { key } => BucketError::Unavailable(format!("PUT {key}: the store kept no object")),
            error => error,
        })
    }

    /// A whole object of up to 4 GiB.
    pub async fn get(&self, key: &str) -> Result<Bytes, BucketError> {
        self.get_at_most(key, OBJECT_BYTES_MAX).await
    }

    /// A longer object is reported as corrupt, and is not downloaded.
    pub async fn get_at_most(&self, key: &str, bytes_max: u64) -> Result<Bytes, BucketError> {
        self.read(key, None, 0..bytes_max.saturating_add(1)).await
    }

    /// Exactly the bytes of `range`, which must not be empty. An object that ends earlier is reported as corrupt.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        let length = range.end.saturating_sub(range.start);
        if !(1..=OBJECT_BYTES_MAX).contains(&length) {
            return Err(BucketError::Corrupt { key: key.to_owned(), detail: "its index names an impossible range" });
        }
        self.read(key, Some(range), length..length + 1).await
    }

    /// All objects below `folder` with keys above `after`, in the order of keys.
    pub async fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>, BucketError> {
        self.list_through(folder, after, None).await
    }

    /// As [`Bucket::list`], but asks a server for no more once it has sent a key above `through`. A server that does not list in the
    /// order of keys may then have left some out.
    pub async fn list_through(
        &self,
        folder: &str,
        after: Option<&str>,
        through: Option<String>,
    ) -> Result<Vec<Listed>, BucketError> {
        let (prefix, after) = (path(folder)?, after.map(path).transpose()?);
        self.request(&LIST, folder, |bucket| async move {
            if let Some(directory) = &bucket.client.directory {
                // A slow sweep must not fail the listing.
                let _ = timeout(bucket.timeout, directory.sweep(prefix.as_ref())).await;
                return Ok(directory.list(prefix.into(), after.map(String::from), bucket.timeout).await?);
            }
            let mut found = match &after {
                Some(after) => bucket.client.store.list_with_offset(Some(&prefix), after),
                None => bucket.client.store.list(Some(&prefix)),
            };
            let mut all = Vec::new();
            while let Some(object) = timeout(bucket.batch_timeout(), found.next()).await?.transpose()? {
                if through.as_deref().is_some_and(|through| object.location.as_ref() > through) {
                    break;
                }
                // Some stores ignore `after`, and some list a marker object for the folder itself.
                if object.location != prefix && after.as_ref().is_none_or(|after| object.location > *after) {
                    let written_at = object.last_modified.into();
                    all.push(Listed { key: object.location.into(), bytes: object.size, written_at });
                }
            }
            all.sort_unstable_by(|a, b| a.key.cmp(&b.key));
            all.dedup_by(|a, b| a.key == b.key);
            Ok(all)
        })
        .await
    }

    /// The keys that lie in no folder, in any order. A directory's folders are not read, as they may belong to other users.
    pub async fn top_keys(&self) -> Result<Vec<String>, BucketError> {
        Ok(self.top_objects().await?.into_iter().map(|object| object.key).collect())
    }

    /// As [`Bucket::top_keys`], with the sizes.
    pub async fn top_objects(&self) -> Result<Vec<Listed>, BucketError> {
        let objects = match self.children("").await? {
            Some(children) => children.objects,
            None => self.list("", None).await?,
        };
        Ok(objects.into_iter().filter(|object| !object.key.contains('/')).collect())
    }

    /// The names of the folders directly in `folder`, in order. Some stores also name folders that have become empty.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>, BucketError> {
        if let Some(Children { mut folders, .. }) = self.children(folder).await? {
            folders.sort_unstable();
            return Ok(folders.iter().filter_map(|key| key.rsplit('/').next()).map(str::to_owned).collect());
        }
        let prefix = path(folder)?;
        self.request(&LIST, folder, |bucket| async move {
            // This call reads all pages.
            let found =
                timeout(bucket.batch_timeout() * 4, bucket.client.store.list_with_delimiter(Some(&prefix))).await??;
            Ok(found.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
        })
        .await
    }

    /// `None` unless the bucket is a directory.
    async fn children(&self, folder: &str) -> Result<Option<Children>, BucketError> {
        let Some(directory) = &self.client.directory else { return Ok(None) };
        let read = directory.children(path(folder)?.into(), None);
        self.request(&LIST, folder, |bucket| async move { Ok(Some(timeout(bucket.timeout * 4, read).await??)) }).await
    }

    /// A missing object is no error. After an error, any of the objects may be gone.
    pub async fn delete(&self, keys: Vec<String>) -> Result<(), BucketError> {
        for batch in keys.chunks(DELETE_KEYS_MAX) {
            let paths = batch.iter().map(|key| path(key)).collect::<Result<Vec<Path>, _>>()?;
            self.request(&DELETE, &batch[0], |bucket| async move {
                let client = &bucket.client;
                client.directory.iter().for_each(Directory::note_change);
                let mut results = client.store.delete_stream(stream::iter(paths).map(Ok).boxed());
                while let Some(result) = timeout(bucket.batch_timeout(), results.next()).await? {
                    let Err(cause) = result else { continue };
                    if !matches!(
                        cause::classify(Some(&DELETE), "DELETE", "", &cause, &client.environment),
                        BucketError::Missing { .. }
                    ) {
                        return Err(cause.into());
                    }
                }
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Removes the files of unfinished writes below `folder`, which only a directory has. A write that is running there fails.
    pub async fn remove_staging(&self, folder: &str) -> Result<(), BucketError> {
        if self.client.directory.is_none() {
            return Ok(());
        }
        let prefix = path(folder)?;
        self.request(&DELETE, folder, |bucket| async move {
            let Some(directory) = &bucket.client.directory else { return Ok(()) };
            Ok(timeout(bucket.timeout * 4, directory.remove_staging(prefix.as_ref())).await??)
        })
        .await
    }

    /// With [`PutMode::Create`], a conflict is no error.
    async fn write(&self, key: &str, payload: PutPayload, mode: PutMode) -> Result<(), BucketError> {
        use object_store::Error::{AlreadyExists, Precondition};
        let (path, bytes) = (path(key)?, payload.content_length());
        self.request(&PUT, key, |bucket| async move {
            let client = &bucket.client;
            if let Some(directory) = &client.directory {
                bucket.transfer(bytes as u64, directory.write(&path, payload, mode)).await??;
            } else {
                let put = client.store.put_opts(&path, payload, mode.clone().into());
                match bucket.transfer(bytes as u64, put).await? {
                    Err(AlreadyExists { .. } | Precondition { .. }) if mode == PutMode::Create => return Ok(()),
                    result => drop(result?),
                }
            }
            PUT.count_bytes(bytes);
            Ok(())
        })
        .await
    }

    /// The object or its `range` must have one of the `lengths`.
    async fn read(&self, key: &str, range: Option<Range<u64>>, lengths: Range<u64>) -> Result<Bytes, BucketError> {
        let (path, options) = (path(key)?, GetOptions { range: range.map(Into::into), ..GetOptions::default() });
        self.request(&GET, key, |bucket| async move {
            let found = bucket.transfer(0, bucket.client.store.get_opts(&path, options)).await??;
            let length = found.range.end - found.range.start;
            if !lengths.contains(&length) {
                return Err(Failure::Corrupt(if length < lengths.start { cause::TOO_SHORT } else { "it is too long" }));
            }
            let bytes = bucket.transfer(length, bucket.download(&path, found)).await??;
            if bytes.len() as u64 != length {
                return Err(Failure::Other("the response differs from its announced length"));
            }
            GET.count_bytes(bytes.len());
            Ok(bytes)
        })
        .await
    }

    /// Stops once the body exceeds its announced length.
    async fn download(&self, path: &Path, found: GetResult) -> Result<Bytes, Failure> {
        let GetResultPayload::Stream(chunks) = found.payload else { return Ok(found.bytes().await?) };
        let (mut parts, range, e_tag) = (Parts::new(chunks), found.range, found.meta.e_tag);
        let length = range.end - range.start;
        let mut bytes = Vec::with_capacity(length.min(RESERVED_BYTES_MAX) as usize);
        while bytes.len() as u64 <= length {
            let rest = range.start + bytes.len() as u64..range.end;
            let next = async { parts.read().await.map(|part| Arrival { part, resumed: None }) };
            let again = || self.resume(path, rest.clone(), e_tag.as_deref());
            let Arrival { part: Some(part), resumed } = self.client.hedge.race(next, again).await? else { break };
            bytes.extend_from_slice(&part);
            parts = resumed.unwrap_or(parts);
        }
        Ok(bytes.into())
    }

    /// Asks for `rest` with a new request. `None` unless the object is still the same.
    async fn resume(&self, path: &Path, rest: Range<u64>, e_tag: Option<&str>) -> Option<Arrival> {
        let e_tag = e_tag?;
        let options = GetOptions { range: Some(rest.into()), ..GetOptions::default() };
        let found = self.client.store.get_opts(path, options).await.ok()?;
        let GetResultPayload::Stream(chunks) = found.payload else { return None };
        if found.meta.e_tag.as_deref() != Some(e_tag) {
            return None;
        }
        let mut parts = Parts::new(chunks);
        let part = Some(parts.read().await.ok()??);
        Some(Arrival { part, resumed: Some(parts) })
    }

    /// The HTTP client ends a stalled transfer itself. A directory shows no progress, so it gets time for the size.
    async fn transfer<T>(&self, bytes: u64, work: impl Future<Output = T>) -> Result<T, Elapsed> {
        if self.is_remote() {
            return Ok(work.await);
        }
        timeout(self.timeout + Duration::from_secs(bytes / DIRECTORY_BYTES_PER_SECOND_MIN), work).await
    }

    /// For the next result of a listing or a deletion. For a server, it only ends a series of empty pages that has no end.
    fn batch_timeout(&self) -> Duration {
        if self.is_remote() { self.timeout * 20 } else { self.timeout }
    }

    /// Runs and counts one request, and translates its error.
    async fn request<T, F>(&self, kind: &Kind, key: &str, work: impl FnOnce(Bucket) -> F) -> Result<T, BucketError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        kind.count_request();
        let (bucket, work) = (self.clone(), Box::pin(work(self.clone())));
        let checked = async move {
            if let Some(directory) = &bucket.client.directory {
                timeout(bucket.timeout, directory.check_present()).await??;
            }
            // Within the request, a failure of a token service would look like one of the store.
            if let Some(login) = &bucket.client.login {
                let late = |_| Failure::Other("cannot get credentials: their service did not answer in time");
                timeout(bucket.timeout.min(LOGIN_TIMEOUT), login()).await.map_err(late)?.map_err(Failure::Login)?;
            }
            work.await
        };
        let checked = connect::PATIENCE.scope(self.timeout, checked);
        let result = match &self.client.threads {
            Some(threads) => threads::run(threads, checked).await.unwrap_or(Err(Failure::Other("the client panicked"))),
            None => checked.await,
        };
        result.map_err(|failure| {
            kind.count_error();
            let request = format!("{} {key}", kind.name.to_uppercase());
            match failure {
                Failure::Store(cause) => {
                    cause::classify(Some(kind), request.trim_end(), key, &cause, &self.client.environment)
                }
                Failure::Login(cause) => {
                    cause::classify(None, "cannot get credentials", key, &cause, &self.client.environment)
                }
                Failure::Corrupt(detail) => BucketError::Corrupt { key: key.to_owned(), detail },
                Failure::Directory(_) | Failure::Late(_) | Failure::Other(_) => {
                    BucketError::Unavailable(format!("{}: {failure}", request.trim_end()))
                }
            }
        })
    }
}

/// The clients of `object_store` would print credentials.
impl fmt::Debug for Bucket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Bucket").field(&self.client.url).finish()
    }
}

/// Does not escape the key, so a listed key names the same object again.
fn path(key: &str) -> Result<Path, BucketError> {
    Path::parse(key).map_err(|_| BucketError::Unusable(format!("'{}' is not a valid key", key.escape_debug())))
}

pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
const DIRECTORY_BYTES_PER_SECOND_MIN: u64 = 256 << 10;
const OBJECT_BYTES_MAX: u64 = 4 << 30;
const CREATED_BYTES_MAX: u64 = 1 << 20;
/// Beyond this, memory grows only as bytes arrive.
const RESERVED_BYTES_MAX: u64 = 16 << 20;
/// S3's limit for one request.
const DELETE_KEYS_MAX: usize = 1000;
