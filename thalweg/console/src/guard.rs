//! Keeps other web sites from using the console through a visitor's browser.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, header};

use super::error::{ApiError, Result};

/// Returns the host name of the request.
///
/// # Errors
/// The name could be another site's, pointed at this address (DNS rebinding). With HTTPS the certificate prevents that.
pub fn check_host(headers: &HeaderMap, allowed: &[String], is_https: bool) -> Result<String> {
    let authority = text(headers, "host").and_then(|host| host.parse::<Authority>().ok());
    let host = authority.as_ref().ok_or_else(|| ApiError::invalid("the Host header is missing or malformed"))?.host();
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let mut names = allowed.iter().map(String::as_str).chain(["localhost"]);
    if is_https || is_address || names.any(|name| name.eq_ignore_ascii_case(host)) {
        return Ok(host.to_owned());
    }
    Err(ApiError::forbidden(format!("the console does not accept the host name {host}; add it to --console-hosts")))
}

/// # Errors
/// A page of another origin made the request.
pub fn check_origin(headers: &HeaderMap, is_https: bool) -> Result<()> {
    // An https origin on a plain connection is a proxy that terminates TLS.
    let is_own = |origin: &str| {
        let authority = origin.strip_prefix("https://").or(origin.strip_prefix("http://").filter(|_| !is_https));
        authority.zip(text(headers, "host")).is_some_and(|(origin, host)| origin.eq_ignore_ascii_case(host))
    };
    let is_same_origin = matches!(text(headers, "sec-fetch-site"), None | Some("same-origin" | "none"));
    if is_same_origin && text(headers, "origin").is_none_or(is_own) {
        return Ok(());
    }
    Err(ApiError::forbidden("requests from other sites are refused; a proxy must keep the Host header"))
}

/// A form cannot send this type, and a script of another site needs a preflight request, which fails.
pub fn is_json(headers: &HeaderMap) -> bool {
    has_media_type(headers, "application/json")
}

pub(crate) fn has_media_type(headers: &HeaderMap, name: &str) -> bool {
    let media_type = text(headers, "content-type").and_then(|value| value.split(';').next());
    media_type.is_some_and(|media_type| media_type.trim().eq_ignore_ascii_case(name))
}

pub fn is_proxied(headers: &HeaderMap) -> bool {
    ["forwarded", "x-forwarded-for", "x-real-ip", "via"].into_iter().any(|name| headers.contains_key(name))
}

pub fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    text(headers, "authorization")?.strip_prefix("Bearer ")
}

/// The identity provider's token: the bearer token, or else the one that oauth2-proxy forwards. A password overrides the latter.
pub fn access_token(headers: &HeaderMap) -> Option<&str> {
    let is_session = |token: &str| token.len() == 64 && token.bytes().all(|byte| byte.is_ascii_hexdigit());
    match text(headers, "authorization").and_then(|value| value.split_once(' ')) {
        Some((scheme, _)) if !scheme.eq_ignore_ascii_case("Bearer") => None,
        Some((_, token)) if !is_session(token) => Some(token.trim()),
        Some(_) | None => text(headers, "x-forwarded-access-token"),
    }
}

pub fn add_response_headers(headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    for (name, value) in [
        ("cache-control", "no-store"),
        ("cross-origin-resource-policy", "same-origin"),
        ("referrer-policy", "same-origin"),
        ("x-content-type-options", "nosniff"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

/// A value that is not ASCII counts as empty, not as absent.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";
