//! Chooses the proxy for a URL.

use std::net::IpAddr;

use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

/// A SOCKS proxy counts as none.
pub struct Proxies {
    /// It knows the exempt domains, addresses and networks.
    matcher: Matcher,
    /// The same entries in lower case, for the forms with a wildcard or a port.
    exempt: Vec<String>,
    includes_loopback: bool,
}

impl Proxies {
    pub fn of_process() -> Proxies {
        Proxies::of(|name| std::env::var(name).ok(), false)
    }

    /// As [`Proxies::of_process`], but a scheme without a proxy takes that of the other scheme.
    ///
    /// Released brokers reach their identity provider this way. Without it, an upgrade could refuse every token.
    pub(crate) fn of_process_for_any_scheme() -> Proxies {
        Proxies::of(|name| std::env::var(name).ok(), true)
    }

    /// One proxy for all hosts but the `exempt`, which are written as in `NO_PROXY`. `None` unless it speaks HTTP.
    pub fn only(url: &str, exempt: &str) -> Option<Proxies> {
        let new = |exempt| Proxies { includes_loopback: true, ..Proxies::new(url, url, exempt) };
        new("").for_uri(&Uri::from_static("http://localhost")).map(|_| new(exempt))
    }

    fn of(variable: impl Fn(&str) -> Option<String>, takes_other_scheme: bool) -> Proxies {
        let first = |names: &[&str]| {
            let spellings = names.iter().flat_map(|name| [name.to_string(), name.to_ascii_lowercase()]);
            spellings.filter_map(|name| variable(&name)).find(|value| !value.trim().is_empty()).unwrap_or_default()
        };
        let proxy = |own, other| first(&[own, "ALL_PROXY", if takes_other_scheme { other } else { own }]);
        Proxies::new(&proxy("HTTP_PROXY", "HTTPS_PROXY"), &proxy("HTTPS_PROXY", "HTTP_PROXY"), &first(&["NO_PROXY"]))
    }

    fn new(for_http: &str, for_https: &str, exempt: &str) -> Proxies {
        let exempt = exempt.split(|c: char| c == ',' || c.is_whitespace()).filter(|entry| !entry.is_empty());
        let exempt = Vec::from_iter(exempt.map(str::to_ascii_lowercase));
        let matcher =
            Matcher::builder().http(for_http.trim()).https(for_https.trim()).no(exempt.join(",")).build_lossy();
        Proxies { matcher, exempt, includes_loopback: false }
    }

    pub(super) fn for_uri(&self, uri: &Uri) -> Option<Intercept> {
        if (is_loopback(uri) && !self.includes_loopback) || self.exempt.iter().any(|entry| matches(entry, uri)) {
            return None;
        }
        self.matcher.intercept(uri).filter(|proxy| matches!(proxy.uri().scheme_str(), Some("http" | "https")))
    }

    /// What to add to the error of a direct connection, if only the other scheme has a proxy.
    pub(super) fn advice(&self, uri: &Uri) -> &'static str {
        let (other, advice) = match uri.scheme_str() {
            Some("https") => ("http", "; no proxy was used, because HTTPS_PROXY names none"),
            _ => ("https", "; no proxy was used, because HTTP_PROXY names none"),
        };
        let other = uri.authority().and_then(|authority| format!("{other}://{authority}").parse::<Uri>().ok());
        if other.is_some_and(|other| self.for_uri(&other).is_some()) { advice } else { "" }
    }
}

fn matches(entry: &str, uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().to_ascii_lowercase();
    let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
    let pattern = entry.strip_suffix(&format!(":{port}")).unwrap_or(entry);
    if pattern.starts_with(['*', '.']) {
        host.ends_with(pattern.trim_start_matches('*'))
    } else if pattern.ends_with(['*', '.']) {
        host.starts_with(pattern.trim_end_matches('*'))
    } else {
        host == pattern
    }
}

pub(crate) fn is_loopback(uri: &Uri) -> bool {
    let host = bare_host(uri);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Without the brackets of an IPv6 address.
pub(super) fn bare_host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxies(environment: &str) -> Proxies {
        Proxies::of(|name| variable(environment, name), false)
    }

    fn variable(environment: &str, name: &str) -> Option<String> {
        environment.split(';').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
    }

    fn chosen(environment: &str, url: &'static str) -> Option<String> {
        proxies(environment).for_uri(&Uri::from_static(url)).map(|proxy| proxy.uri().to_string())
    }

    #[test]
    fn the_variable_of_the_scheme_names_the_proxy() {
        for (environment, for_http, for_https) in [
            ("", None, None),
            ("HTTP_PROXY=a:1", Some("http://a:1/"), None),
            ("HTTPS_PROXY=a;all_proxy=https://user:secret@b/", Some("https://b/"), Some("http://a/")),
            ("HTTPS_PROXY=;https_proxy=a;HTTP_PROXY=ftp://b", None, Some("http://a/")),
            ("ALL_PROXY=socks5://a;HTTPS_PROXY=b", None, Some("http://b/")),
        ] {
            assert_eq!(chosen(environment, "http://a.test").as_deref(), for_http, "{environment}");
            assert_eq!(chosen(environment, "https://a.test").as_deref(), for_https, "{environment}");
        }
    }

    #[test]
    fn an_identity_provider_takes_the_proxy_of_the_other_scheme_last() {
        for (environment, expected) in [("HTTP_PROXY=a", "http://a/"), ("HTTP_PROXY=a;https_proxy=b", "http://b/")] {
            let proxies = Proxies::of(|name| variable(environment, name), true);
            assert_eq!(proxies.for_uri(&Uri::from_static("https://a.test")).unwrap().uri().to_string(), expected);
        }
    }

    #[test]
    fn each_usual_form_of_an_exemption_applies() {
        let name = "https://Login.corp.test";
        for (exempt, url, is_direct) in [
            ("other,login.CORP.test", name, true),
            ("localhost,corp.test", name, true),
            ("localhost, .corp.test", name, true),
            ("localhost corp.test", name, true),
            ("*.test", name, true),
            ("login.*", name, true),
            ("login.corp.test:443", name, true),
            ("login.corp.test:8443,orp.test,login,", name, false),
            ("*", "https://10.1.2.3", true),
            ("10.0.0.0/8", "https://10.1.2.3", true),
            ("10.0.0.0/16", "https://10.1.2.3", false),
            ("fd00::/8", "https://[fd00::1]:9000", true),
            ("", "https://localhost:9000", true),
            ("", "https://[::1]", true),
        ] {
            assert_eq!(chosen(&format!("HTTPS_PROXY=a;no_proxy={exempt}"), url).is_none(), is_direct, "{exempt} {url}");
        }
    }

    #[test]
    fn a_failure_names_the_missing_variable_only_if_the_other_would_apply() {
        let advice = |environment| proxies(environment).advice(&Uri::from_static("https://a.test"));
        assert!(advice("HTTP_PROXY=a").contains("HTTPS_PROXY"));
        assert_eq!([advice(""), advice("HTTP_PROXY=a;NO_PROXY=a.test")], ["", ""]);
    }
}
