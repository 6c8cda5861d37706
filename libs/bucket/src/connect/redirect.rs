//! Follows the redirects of reads, with which gateways send a client to a signed URL. A write's body can be a secret, so it stays.

use http::header::{ACCEPT, IF_MATCH, IF_NONE_MATCH, LOCATION, RANGE, USER_AGENT};
use http::{HeaderMap, HeaderName, Request, StatusCode, Uri};
use url::Url;

/// Changes `request` into the one that the response asks for. False if there is none to send.
pub(super) fn follow<B>(request: &mut Request<B>, status: StatusCode, headers: &HeaderMap) -> bool {
    if !request.method().is_safe() || !matches!(status.as_u16(), 301..=303 | 307 | 308) {
        return false;
    }
    let Some((uri, is_same_origin)) = target(request.uri(), headers) else { return false };
    *request.uri_mut() = uri;
    if !is_same_origin {
        let all = std::mem::take(request.headers_mut());
        request
            .headers_mut()
            .extend(HARMLESS.into_iter().filter_map(|name| Some((name.clone(), all.get(name)?.clone()))));
    }
    true
}

/// Also tells whether it has the same scheme, host and port. A redirect cannot turn TLS off.
fn target(from: &Uri, headers: &HeaderMap) -> Option<(Uri, bool)> {
    let from = Url::parse(&from.to_string()).ok()?;
    let to = from.join(headers.get(LOCATION)?.to_str().ok()?).ok()?;
    let uri = to.as_str().parse().ok().filter(|_| [from.scheme(), "https"].contains(&to.scheme()))?;
    Some((uri, to.origin() == from.origin()))
}

/// All that another origin gets. Stores have several headers with credentials besides `Authorization`.
const HARMLESS: [HeaderName; 5] = [ACCEPT, IF_MATCH, IF_NONE_MATCH, RANGE, USER_AGENT];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_stay_with_their_origin() {
        for (method, location, expected) in [
            ("GET", "/b", Some(("https://a.test/b", 3))),
            ("GET", "https://b.test/a?signed", Some(("https://b.test/a?signed", 1))),
            ("GET", "https://a.test:9000/a", Some(("https://a.test:9000/a", 1))),
            ("GET", "http://a.test/a", None),
            ("GET", "file:///a", None),
            ("POST", "/b", None),
        ] {
            let request = Request::builder().method(method).uri("https://a.test/a?sig=s").header(RANGE, "bytes=0-1");
            let mut request =
                request.header("authorization", "s").header("x-amz-security-token", "s").body(()).unwrap();
            let headers = HeaderMap::from_iter([(LOCATION, location.parse().unwrap())]);
            let is_followed = follow(&mut request, StatusCode::TEMPORARY_REDIRECT, &headers);
            let uri = request.uri().to_string();
            assert_eq!(is_followed.then_some((uri.as_str(), request.headers().len())), expected, "{location}");
            assert!(request.headers().contains_key(RANGE));
        }
    }
}
