//! The URL of a bucket. It is stored in the metadata and shown to operators, so it holds no credential.

use std::collections::BTreeMap;
use std::path::PathBuf;

use object_store::path::Path;
use url::Url;

use crate::BucketError;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Directory(PathBuf),
    Remote(Box<Remote>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Remote {
    pub service: Service,
    /// The bucket, or Azure's container.
    pub name: String,
    pub prefix: Path,
    pub endpoint: Option<Url>,
    pub region: Option<String>,
    pub account: Option<String>,
    /// Whether S3 requests name the bucket in the host instead of the path.
    pub is_virtual_hosted: Option<bool>,
    /// Whether the instance metadata service may be asked for credentials.
    pub allows_instance_credentials: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    S3,
    Azure,
    Google,
}

impl Location {
    /// Errors quote no part of the URL, because a refused one may hold a secret.
    pub(crate) fn parse(text: &str) -> Result<Location, BucketError> {
        parse(text).map_err(|why| BucketError::Unusable(format!("the bucket's URL is not valid: {why}")))
    }
}

fn parse(text: &str) -> Result<Location, String> {
    if text.len() > URL_BYTES_MAX {
        return Err(format!("it is longer than {URL_BYTES_MAX} bytes"));
    }
    // The URL parser would drop or rewrite these silently, and so name another place.
    if text.contains(|c: char| c.is_control() || c == '#' || c == '\\') || text.trim() != text {
        return Err("it contains a control character, `#` or `\\`, or has a space at either end".to_owned());
    }
    let (scheme, rest) = text.split_once("://").ok_or(FORMS)?;
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    let service = match scheme {
        "s3" => Service::S3,
        "az" => Service::Azure,
        "gs" => Service::Google,
        "file" => return directory(place, query),
        _ => return Err(FORMS.to_owned()),
    };
    if place.contains('@') {
        return Err(format!("it contains `@`; {NO_CREDENTIALS}"));
    }
    let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
    if !is_name(name) {
        return Err("a bucket's name has only letters, digits, `.`, `_` and `-`; give a server as \
                    ?endpoint=https://HOST:PORT"
            .to_owned());
    }
    let mut parameters = parameters(service, query)?;
    let mut name_in = |key: &str| match parameters.remove(key) {
        Some(value) if !is_name(&value) => Err(format!("`{key}` has only letters, digits, `.`, `_` and `-`")),
        value => Ok(value),
    };
    Ok(Location::Remote(Box::new(Remote {
        service,
        name: name.to_owned(),
        prefix: parse_prefix(prefix)?,
        region: name_in("region")?,
        account: name_in("account")?,
        endpoint: parameters.get("endpoint").map(|text| parse_endpoint(text)).transpose()?,
        is_virtual_hosted: match parameters.get("addressing").map(String::as_str) {
            None => None,
            Some("path") => Some(false),
            Some("virtual") => Some(true),
            Some(_) => return Err("`addressing` is `path` or `virtual`".to_owned()),
        },
        allows_instance_credentials: match parameters.get("credentials").map(String::as_str) {
            None => false,
            Some("instance") => true,
            Some(_) => return Err(format!("`credentials` can only be `instance`; {NO_CREDENTIALS}")),
        },
    })))
}

fn directory(place: &str, query: &str) -> Result<Location, String> {
    if !query.is_empty() {
        return Err("a file URL takes no parameters".to_owned());
    }
    let url = Url::parse(&format!("file://{place}")).ok().filter(|_| place.starts_with('/'));
    match url.and_then(|url| url.to_file_path().ok()) {
        Some(path) if path.parent().is_some() => Ok(Location::Directory(path)),
        _ => Err("a file URL has three slashes and an absolute path, as in file:///srv/bucket".to_owned()),
    }
}

fn parameters(service: Service, query: &str) -> Result<BTreeMap<String, String>, String> {
    let known: &[&str] = match service {
        Service::S3 => &["endpoint", "region", "addressing", "credentials"],
        Service::Azure => &["account", "endpoint", "credentials"],
        Service::Google => &["endpoint", "credentials"],
    };
    let mut found = BTreeMap::new();
    for (key, value) in url::form_urlencoded::parse(query.as_bytes()) {
        if !known.contains(&key.as_ref()) {
            return Err(format!("it has a parameter other than {}; {NO_CREDENTIALS}", known.join(", ")));
        }
        if found.insert(key.to_string(), value.into_owned()).is_some() {
            return Err(format!("it has `{key}` twice"));
        }
    }
    Ok(found)
}

fn parse_prefix(text: &str) -> Result<Path, String> {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-=".contains(c));
    let prefix =
        Path::parse(text).ok().filter(|_| is_plain && !text.starts_with('/') && text.len() <= PREFIX_BYTES_MAX);
    prefix.ok_or_else(|| {
        format!(
            "a prefix has up to {PREFIX_BYTES_MAX} letters, digits, `.`, `_`, `-`, `=` and single slashes, and no \
             part that is `.` or `..`"
        )
    })
}

pub(crate) fn parse_endpoint(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or("an endpoint has the form https://HOST[:PORT] or http://HOST[:PORT]")?;
    if !url.username().is_empty() || url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
        return Err(format!("an endpoint has no user, password or parameters; {NO_CREDENTIALS}"));
    }
    Ok(url)
}

fn is_name(text: &str) -> bool {
    text.len() <= 255
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

const FORMS: &str = "use s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, gs://BUCKET/PREFIX or file:///DIRECTORY";
const NO_CREDENTIALS: &str = "credentials belong in the environment";
const URL_BYTES_MAX: usize = 4096;
/// Stores allow keys of 1,024 bytes.
const PREFIX_BYTES_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_part_of_a_url_is_read() {
        let url = "s3://logs.eu/a/b/?endpoint=http://127.0.0.1:9000&region=x-1&addressing=path&credentials=instance";
        let expected = Remote {
            service: Service::S3,
            name: "logs.eu".to_owned(),
            prefix: Path::from("a/b"),
            endpoint: Some("http://127.0.0.1:9000".parse().unwrap()),
            region: Some("x-1".to_owned()),
            account: None,
            is_virtual_hosted: Some(false),
            allows_instance_credentials: true,
        };
        assert_eq!(Location::parse(url), Ok(Location::Remote(Box::new(expected))));
        for url in ["file:///srv/my bucket", "file:///srv/my%20bucket/"] {
            assert_eq!(Location::parse(url), Ok(Location::Directory("/srv/my bucket".into())));
        }
    }

    #[test]
    fn a_bad_url_is_refused_with_the_way_out_and_is_not_quoted() {
        for (url, expected) in [
            ("", "use s3://"),
            ("/srv/SECRET", "use s3://"),
            ("https://host/SECRET", "use s3://"),
            ("s3://", "a bucket's name"),
            ("s3://host:9000/SECRET", "?endpoint="),
            ("s3://key:SECRET@bucket", "environment"),
            ("s3://key:SECRET/more@bucket", "environment"),
            ("s3://b?secret_access_key=SECRET", "environment"),
            ("s3://b?SECRET", "other than endpoint, region"),
            ("s3://b?credentials=SECRET", "only be `instance`"),
            ("s3://b?endpoint=http://user:SECRET@host", "no user"),
            ("az://b?endpoint=https://host/?sig=SECRET", "no user"),
            ("s3://b?endpoint=host:9000", "https://HOST"),
            ("s3://b?region=a&region=b", "twice"),
            ("s3://b?region=", "`region` has only"),
            ("s3://b?region=host/SECRET", "`region` has only"),
            ("s3://b?addressing=dns", "`path` or `virtual`"),
            ("gs://b?region=x", "other than endpoint, credentials"),
            ("s3://b/a/../SECRET", "a prefix"),
            ("s3://b//a", "a prefix"),
            ("s3://b/a b", "a prefix"),
            ("s3://b/a#SECRET", "`#`"),
            ("s3://b/a\n", "control character"),
            ("file://relative/SECRET", "three slashes"),
            ("file:///", "three slashes"),
            ("file:///a?b=SECRET", "no parameters"),
            (&format!("s3://b/{}", "a".repeat(513)), "up to 512"),
            (&format!("file:///{}", "a".repeat(5000)), "longer than"),
        ] {
            let message = Location::parse(url).unwrap_err().to_string();
            assert!(message.contains(expected) && !message.contains("SECRET"), "{url}: {message}");
        }
    }

    proptest! {
        // No capitals: beside a letter outside ASCII, they fail a debug assertion of idna_adapter that releases do not have.
        #[test]
        fn no_text_causes_a_panic(url in "(s3|az|gs|file)://[ab/.%@:ä ]{0,9}(\\?(endpoint|region)=(http://)?[^A-Z\\pC]{0,9})?") {
            let _ = Location::parse(&url);
        }
    }
}
