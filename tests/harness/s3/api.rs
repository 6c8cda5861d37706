//! The S3 operations on a map of objects. Google's XML API is close enough to be served too.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::http::{Request, Response};
use super::{ACCESS_KEY, BUCKET, Faults, Operation, REGION, path_of};

pub(super) fn operation(request: &Request) -> Operation {
    match request.method.as_str() {
        "PUT" => Operation::Put,
        "GET" if request.query.contains_key("list-type") => Operation::List,
        "GET" => Operation::Get,
        "POST" | "DELETE" => Operation::Delete,
        other => panic!("the S3 mock does not serve {other}"),
    }
}

/// Checks the key's id and the region, but not the signature.
pub(super) fn answer(objects: &mut BTreeMap<String, Bytes>, faults: &Faults, request: &Request) -> Response {
    let authorization = request.header("authorization");
    if !authorization.contains(ACCESS_KEY) {
        // S3 repeats parts of the request too.
        let body = format!(
            "<Error><Code>InvalidAccessKeyId</Code><Message>Unknown key.</Message><Request>{:?}</Request></Error>",
            request.headers
        );
        return Response::new(403, body);
    }
    if authorization.starts_with("AWS4") && !authorization.contains(&format!("/{REGION}/")) {
        return error(301, "PermanentRedirect");
    }
    let path = &request.path[1..];
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    if bucket != BUCKET {
        return error(404, "NoSuchBucket");
    }
    match operation(request) {
        Operation::Put if faults.denies_puts => error(403, "AccessDenied"),
        Operation::Put if faults.has_object_lock && request.header("x-amz-checksum-sha256").is_empty() => {
            let message = "Content-MD5 OR x-amz-checksum- HTTP header is required with Object Lock parameters";
            Response::new(400, format!("<Error><Code>InvalidRequest</Code><Message>{message}</Message></Error>"))
        }
        Operation::Put => {
            let is_create =
                request.header("if-none-match") == "*" || request.header("x-goog-if-generation-match") == "0";
            if is_create && !faults.ignores_conditions && objects.contains_key(key) {
                return error(412, "PreconditionFailed");
            }
            objects.insert(key.to_owned(), request.body.clone());
            Response { headers: headers(&request.body), ..Response::new(200, "") }
        }
        Operation::Get if faults.archived_key.as_ref().is_some_and(|key| path_of(key) == request.path) => {
            error(403, "InvalidObjectState")
        }
        Operation::Get => match objects.get(key) {
            Some(object) => get(object, if faults.ignores_ranges { "" } else { request.header("range") }),
            None => error(404, "NoSuchKey"),
        },
        Operation::List => list(objects, faults, request),
        Operation::Delete if request.method == "DELETE" => {
            objects.remove(key).map_or_else(|| error(404, "NoSuchKey"), |_| Response::new(204, ""))
        }
        Operation::Delete => {
            let mut xml = String::new();
            for rest in String::from_utf8_lossy(&request.body).split("<Key>").skip(1) {
                let key = rest.split('<').next().unwrap_or_default();
                objects.remove(key);
                xml += &format!("<Deleted><Key>{key}</Key></Deleted>");
            }
            Response::new(200, format!("<DeleteResult>{xml}</DeleteResult>"))
        }
    }
}

pub(super) fn error(status: u16, code: &str) -> Response {
    Response::new(status, format!("<Error><Code>{code}</Code></Error>"))
}

fn get(object: &Bytes, range: &str) -> Response {
    let Some((first, last)) = range.strip_prefix("bytes=").and_then(|range| range.split_once('-')) else {
        return Response { status: 200, headers: headers(object), body: object.clone() };
    };
    let first: usize = first.parse().expect("a range with a start");
    if first >= object.len() {
        return error(416, "InvalidRange");
    }
    let last = last.parse().unwrap_or(usize::MAX).min(object.len() - 1);
    let headers = format!("{}Content-Range: bytes {first}-{last}/{}\r\n", headers(object), object.len());
    Response { status: 206, headers, body: object.slice(first..=last) }
}

fn headers(object: &Bytes) -> String {
    format!("ETag: \"{}\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n", object.len())
}

fn list(objects: &BTreeMap<String, Bytes>, faults: &Faults, request: &Request) -> Response {
    let prefix = request.parameter("prefix");
    let start_after = if faults.ignores_start_after { "" } else { request.parameter("start-after") };
    let after = start_after.max(request.parameter("continuation-token"));
    let start = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
    let found = objects.range::<str, _>((start, Bound::Unbounded)).take_while(|(key, _)| key.starts_with(prefix));
    let (mut contents, mut folders, mut token) = (String::new(), Vec::new(), String::new());
    for (count, (key, object)) in (1..=PAGE_KEYS).zip(found) {
        match key[prefix.len()..].split_once('/').filter(|_| request.parameter("delimiter") == "/") {
            Some((folder, _)) => {
                folders.push(format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"))
            }
            None => {
                let time = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
                contents += &format!("<Contents><Key>{key}</Key><Size>{}</Size>{time}</Contents>", object.len());
            }
        }
        if count == PAGE_KEYS {
            token = format!("<NextContinuationToken>{key}</NextContinuationToken>");
        }
    }
    folders.dedup();
    Response::new(200, format!("<ListBucketResult>{contents}{}{token}</ListBucketResult>", folders.concat()))
}

const PAGE_KEYS: usize = 1000;
