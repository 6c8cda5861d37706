//! Settings of the catalog and of the table's store, under the names that Iceberg's own clients use.

use std::collections::BTreeMap;

pub type Properties = BTreeMap<String, String>;

/// Parses `KEY=VALUE` of a user. The error does not quote the value.
pub fn parse(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    match key {
        S3_PATH_STYLE if !matches!(value, "true" | "false") => Err(format!("{key} is true or false")),
        CREDENTIALS if value != "instance" => Err(format!("{key} can only be `instance`")),
        _ if OF_USERS.contains(&key) || key.starts_with(HEADER) => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!(
            "{key} is not one of {} or {HEADER}NAME; secrets belong in the environment, see docs/develop/tables.md",
            OF_USERS.join(", ")
        )),
    }
}

pub(crate) const OAUTH_SERVER: &str = "oauth2-server-uri";
pub(crate) const SCOPE: &str = "scope";
pub(crate) const SIGNING_NAME: &str = "rest.signing-name";
pub(crate) const SIGNING_REGION: &str = "rest.signing-region";
pub(crate) const S3_ENDPOINT: &str = "s3.endpoint";
pub(crate) const S3_REGION: &str = "s3.region";
pub(crate) const S3_PATH_STYLE: &str = "s3.path-style-access";
/// As in a bucket's URL. Only the user can set it.
pub(crate) const CREDENTIALS: &str = "credentials";
pub(crate) const HEADER: &str = "header.";
const OF_USERS: [&str; 8] =
    [OAUTH_SERVER, SCOPE, SIGNING_NAME, SIGNING_REGION, S3_ENDPOINT, S3_REGION, S3_PATH_STYLE, CREDENTIALS];
