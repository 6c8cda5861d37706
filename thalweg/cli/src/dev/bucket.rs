//! `thalweg dev --bucket`: tiered storage for all topics, without a server.

use std::io::{self, ErrorKind};
use std::path::{self, Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use thalweg_common::values;
use thalweg_proto::BUCKET_URL_KEY;
use url::Url;

use super::DevArguments;

/// With `--bucket`, puts its properties before those of `--set`.
///
/// # Errors
/// The path cannot name a directory.
pub(super) fn prepare(mut arguments: DevArguments) -> Result<DevArguments> {
    if let Some(bucket) = &arguments.bucket {
        let url = format!("{BUCKET_URL_KEY}={}", url(bucket)?);
        arguments.set.splice(..0, [url].into_iter().chain(PROPERTIES.map(str::to_owned)));
    }
    Ok(arguments)
}

/// The same for every spelling of a directory, because the cluster keeps the URL of its first start.
fn url(bucket: &Path) -> Result<String> {
    if let Some(url) = bucket.to_str().filter(|text| text.contains("://")) {
        return Ok(url.to_owned());
    }
    let dir = values::path(bucket.to_owned()).map_err(|cause| anyhow!(cause))?;
    let dir = path::absolute(&dir)
        .and_then(|dir| resolve(&dir))
        .with_context(|| format!("cannot use {} as the bucket's directory", dir.display()))?;
    Url::from_file_path(&dir).map(String::from).map_err(|()| anyhow!("{} has no file URL", dir.display()))
}

/// Creates nothing: the directory of a cluster that has objects must not come back empty.
fn resolve(dir: &Path) -> io::Result<PathBuf> {
    match (dir.canonicalize(), dir.parent().zip(dir.file_name())) {
        (Ok(found), _) if !found.is_dir() => Err(ErrorKind::NotADirectory.into()),
        (Err(cause), Some((parent, name))) if cause.kind() == ErrorKind::NotFound => Ok(resolve(parent)?.join(name)),
        (found, _) => found,
    }
}

/// With the default interval, a first test would show an empty bucket for ten minutes.
const PROPERTIES: [&str; 2] = ["log.remote.storage.enable=true", "log.remote.upload.interval.ms=10s"];

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_directory_becomes_one_url_however_it_is_spelled() {
        let dir = tempfile::tempdir().unwrap();
        let plain = url(&dir.path().join("a b?")).unwrap();
        assert!(plain.starts_with("file:///") && plain.ends_with("/a%20b%3F"), "{plain}");
        fs::create_dir(dir.path().join("a b?")).unwrap();
        assert_eq!(url(&dir.path().join("a b?/../a b?/")).unwrap(), plain);
        assert_eq!(url(Path::new(&plain)).unwrap(), plain);
        fs::write(dir.path().join("file"), "").unwrap();
        assert!(url(&dir.path().join("file")).unwrap_err().to_string().contains("bucket's directory"));
    }
}
