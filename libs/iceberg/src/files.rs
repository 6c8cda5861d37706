//! The store that holds a table's files.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use thalweg_bucket::{Bucket, BucketError};
use uuid::Uuid;

use crate::container::UNPACKED_BYTES_MAX;
use crate::properties::{CREDENTIALS, Properties, S3_ENDPOINT, S3_PATH_STYLE, S3_REGION};
use crate::{Error, Table};

/// Paths are whole URLs, as in the table's metadata.
#[derive(Debug)]
pub struct Files {
    bucket: Bucket,
    /// The start of every path, without the scheme.
    root: String,
    data_folder: String,
    metadata_folder: String,
    /// Whether the catalog has vended the credentials.
    is_vended: bool,
    has_written: AtomicBool,
}

/// With the arguments of [`Bucket::open_with`].
struct Access {
    root: String,
    url: String,
    variables: Properties,
    is_vended: bool,
}

impl Files {
    /// Sends no request.
    pub fn open(table: &Table) -> Result<Files, Error> {
        let location = table.metadata.location.trim_end_matches('/');
        let variables =
            std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let Access { root, url, variables, is_vended } = access(location, &table.config, variables.collect())?;
        let folder = |kind: &str| match table.metadata.properties.get(&format!("write.{kind}.path")) {
            Some(path) => path.trim_end_matches('/').to_owned(),
            None => format!("{location}/{kind}"),
        };
        let bucket = Bucket::open_with(&url, variables).map_err(|error| match &table.vending_refusal {
            Some(refusal) => Error::Unusable(format!("{}; {refusal}", failed(error))),
            None => failed(error),
        })?;
        let (data_folder, metadata_folder) = (folder("data"), folder("metadata"));
        Ok(Files { bucket, root, data_folder, metadata_folder, is_vended, has_written: AtomicBool::new(false) })
    }

    pub fn new_data_path(&self) -> String {
        format!("{}/{}.parquet", self.data_folder, Uuid::new_v4())
    }

    pub async fn write(&self, path: &str, content: Vec<u8>) -> Result<(), Error> {
        match self.bucket.put(self.key(path)?, vec![content.into()]).await {
            Ok(()) => {
                self.has_written.store(true, Ordering::Relaxed);
                Ok(())
            }
            // Vended credentials expire, and the next load of the table brings new ones.
            Err(error) if self.is_vended && self.has_written.load(Ordering::Relaxed) => {
                Err(Error::Unavailable(error.to_string()))
            }
            Err(error) => Err(failed(error)),
        }
    }

    pub(crate) fn metadata_path(&self, name: &str) -> String {
        format!("{}/{name}", self.metadata_folder)
    }

    pub(crate) async fn read(&self, path: &str) -> Result<Bytes, Error> {
        self.bucket.get_at_most(self.key(path)?, UNPACKED_BYTES_MAX as u64).await.map_err(failed)
    }

    fn key<'a>(&self, path: &'a str) -> Result<&'a str, Error> {
        let key = split_scheme(path).1.strip_prefix(&self.root).and_then(|rest| rest.strip_prefix('/'));
        key.ok_or_else(|| Error::Unusable(format!("{path} is outside {}, which must hold all its files", self.root)))
    }
}

/// For a new table. A catalog may accept a location that the export cannot write to, and the table then keeps it.
pub(crate) fn check_location(location: &str) -> Result<(), Error> {
    let is_absolute = location.contains(":/") || location.starts_with('/');
    if is_absolute && access(location, &Properties::default(), Properties::default()).is_ok() {
        return Ok(());
    }
    let form = "--location is a URL in S3, GCS or ADLS, such as s3://BUCKET/PREFIX, or an absolute path";
    Err(Error::Unusable(form.to_owned()))
}

fn access(location: &str, config: &Properties, mut variables: Properties) -> Result<Access, Error> {
    let unsupported = || Error::Unusable(format!("its location {location} is not in S3, GCS, ADLS or a directory"));
    // The location must not add parameters to the bucket's URL.
    let (scheme, place) = (!location.contains('?')).then(|| split_scheme(location)).ok_or_else(unsupported)?;
    let root = place.split('/').next().unwrap_or_default();
    let value = |key: &str| config.get(key).map(String::as_str).filter(|value| !value.is_empty());
    let mut parameters = vec![("credentials", value(CREDENTIALS))];
    let mut is_vended = false;
    // Vended credentials replace those of the environment as a whole.
    let mut vend = |replaced: &[&str], vended: &[(&str, Option<&str>)]| {
        if vended[0].1.is_some() {
            is_vended = true;
            variables.retain(|name, _| !replaced.iter().any(|start| name.starts_with(start)));
            variables.extend(vended.iter().filter_map(|&(name, value)| Some((name.to_owned(), value?.to_owned()))));
        }
    };
    let bucket = match scheme {
        "s3" | "s3a" | "s3n" => {
            let keys = [
                ("AWS_ACCESS_KEY_ID", value("s3.access-key-id")),
                ("AWS_SECRET_ACCESS_KEY", value("s3.secret-access-key")),
                ("AWS_SESSION_TOKEN", value("s3.session-token")),
            ];
            vend(&["AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_TOKEN"], &keys);
            let addressing = value(S3_PATH_STYLE).map(|is_path| if is_path == "true" { "path" } else { "virtual" });
            let region = value(S3_REGION).or(value("client.region"));
            parameters.extend([("endpoint", value(S3_ENDPOINT)), ("region", region), ("addressing", addressing)]);
            format!("s3://{root}")
        }
        "gs" => {
            vend(&["GOOGLE_", "HOME"], &[("GOOGLE_BEARER_TOKEN", value("gcs.oauth2.token"))]);
            format!("gs://{root}")
        }
        "abfs" | "abfss" | "wasb" | "wasbs" => {
            let (container, host) = root.split_once('@').ok_or_else(unsupported)?;
            let account = host.split('.').next().unwrap_or_default();
            let token = [host, account].iter().find_map(|name| value(&format!("adls.sas-token.{name}")));
            vend(&["AZURE_"], &[("AZURE_STORAGE_SAS_TOKEN", token)]);
            parameters.push(("account", Some(account)));
            format!("az://{container}")
        }
        "file" => {
            return Ok(Access { root: place.to_owned(), url: format!("file:///{place}"), variables, is_vended: false });
        }
        _ => return Err(unsupported()),
    };
    let given = parameters.into_iter().filter_map(|(key, value)| Some((key, value?)));
    let query = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish();
    let url = format!("{bucket}?{query}").trim_end_matches('?').to_owned();
    Ok(Access { root: root.to_owned(), url, variables, is_vended })
}

fn split_scheme(path: &str) -> (&str, &str) {
    let (scheme, place) = path.split_once(":/").unwrap_or(("file", path));
    (scheme, place.trim_start_matches('/'))
}

fn failed(error: BucketError) -> Error {
    let message = format!("{error}; see \"The table's files\" in docs/develop/tables.md");
    if matches!(error, BucketError::Unavailable(_)) { Error::Unavailable(message) } else { Error::Unusable(message) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &str) -> Properties {
        let pairs = pairs.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn a_location_and_vended_credentials_become_a_bucket() {
        let keys = "s3.access-key-id=k s3.secret-access-key=s client.region=r";
        for (location, config, environment, url, variables) in [
            ("s3://b/t", "", "AWS_SESSION_TOKEN=own", "s3://b", "AWS_SESSION_TOKEN=own"),
            (
                "s3a://b/t",
                keys,
                "AWS_SESSION_TOKEN=own",
                "s3://b?region=r",
                "AWS_ACCESS_KEY_ID=k AWS_SECRET_ACCESS_KEY=s",
            ),
            ("gs://b/t", "gcs.oauth2.token=t", "GOOGLE_SERVICE_ACCOUNT=own", "gs://b", "GOOGLE_BEARER_TOKEN=t"),
            ("abfss://c@a.dfs/t", "adls.sas-token.a.dfs=t", "", "az://c?account=a", "AZURE_STORAGE_SAS_TOKEN=t"),
            ("file:/srv/t", "", "", "file:///srv/t", ""),
        ] {
            let access = access(location, &map(config), map(environment)).unwrap();
            assert_eq!((access.url.as_str(), access.variables), (url, map(variables)));
        }
        for location in ["hdfs://host/t", "s3://b?region=r/t"] {
            assert!(access(location, &map(""), map("")).is_err(), "{location}");
        }
    }
}
