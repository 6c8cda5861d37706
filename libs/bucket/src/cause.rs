//! Turns the errors of `object_store` into short [`BucketError`]s.
//!
//! That crate keeps the HTTP status and several causes in private types, so they are read from its messages. The
//! contract tests cover each such message.

use std::error::Error;

use thalweg_security::http::{Credentials, one_line, xml_element};

use crate::BucketError;
use crate::counters::Kind;
use crate::environment::Environment;

/// `request` names what was asked, as in `PUT owner/1`. `kind` is `None` for a request to a token service.
pub(crate) fn classify(
    kind: Option<&Kind>,
    request: &str,
    key: &str,
    cause: &object_store::Error,
    secrets: &Environment,
) -> BucketError {
    let whole = secrets.redact(&cause.to_string());
    let short = || BucketError::Corrupt { key: key.to_owned(), detail: TOO_SHORT };
    // A 404 of a token service, or one for a write or a listing, says nothing about the object.
    let is_missing =
        matches!(cause, object_store::Error::NotFound { .. }) && kind.is_some_and(|kind| kind.needs_object);
    let Some((status, body)) = response(&whole) else {
        let root = std::iter::successors(Some(cause as &dyn Error), |&error| error.source()).last();
        let root = one_line(&secrets.redact(&root.map(ToString::to_string).unwrap_or_default()));
        return match cause {
            _ if is_missing => BucketError::Missing { key: key.to_owned() },
            _ if root.contains("Wanted range starting at") => short(),
            _ if whole.contains("non-partial response") => {
                BucketError::Unusable(format!("{request}: the store ignores the Range header"))
            }
            _ if whole.contains("redirect without LOCATION") => {
                BucketError::Unusable(format!("{request}: the bucket is in another region; {REGION}"))
            }
            _ if root.contains("no CA certificates") => BucketError::Unusable(format!("{request}: {root}")),
            _ if root.contains("invalid peer certificate") => {
                BucketError::Unusable(format!("{request}: {root}; {TRUST}"))
            }
            _ => BucketError::Unavailable(format!("{request}: {root}")),
        };
    };
    // The client has removed the request's credentials from the body.
    let reason = Credentials::default().reason(body.as_bytes()).unwrap_or_default();
    let said = one_line(&format!("{request}: HTTP {status} {reason}"));
    let code = xml_element(body, "Code").unwrap_or_default();
    match (status, code) {
        (_, "NoSuchBucket" | "ContainerNotFound") => {
            BucketError::Unusable(format!("{said}; create the bucket, or correct its name in the URL"))
        }
        _ if is_missing => BucketError::Missing { key: key.to_owned() },
        (416, _) => short(),
        (_, "AuthorizationHeaderMalformed") => BucketError::Unusable(format!("{said}; {REGION}")),
        (_, "RequestTimeTooSkewed") => BucketError::Unusable(format!("{said}; correct this machine's clock")),
        (_, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") => {
            BucketError::Unusable(format!("{said}; {ARCHIVED}"))
        }
        (400, _) if code == "MissingContentMD5" || said.contains("Content-MD5") => {
            BucketError::Unusable(format!("{said}; for a bucket with Object Lock, set AWS_CHECKSUM_ALGORITHM=sha256"))
        }
        (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired") => {
            BucketError::Unusable(format!("{said}; check the credentials and their permissions"))
        }
        (408 | 409 | 429, _) | (_, "RequestTimeout") => BucketError::Unavailable(said),
        (..=499 | 501, _) => BucketError::Unusable(said),
        _ => BucketError::Unavailable(said),
    }
}

/// The messages of `error` and its sources, without repeats.
pub(crate) fn chain(error: &dyn Error) -> String {
    let sources = std::iter::successors(error.source(), |&error| error.source()).map(ToString::to_string);
    sources.fold(error.to_string(), |all, next| if all.contains(&next) { all } else { format!("{all}: {next}") })
}

/// The status and body of a refusal.
fn response(message: &str) -> Option<(u16, &str)> {
    let (_, rest) = message.split_once("non-2xx status code: ")?;
    Some((rest.get(..3)?.parse().ok()?, rest.split_once(": ").map_or("", |(_, body)| body)))
}

pub(crate) const TOO_SHORT: &str = "it is shorter than expected";
const REGION: &str = "set the URL's parameter `region` to the bucket's region";
const ARCHIVED: &str =
    "the object is archived; move it to a storage class that can be read at once, and remove the rule that archives it";
const TRUST: &str = "SSL_CERT_FILE names a file of trusted certificates, as does AWS_CA_BUNDLE for S3";
