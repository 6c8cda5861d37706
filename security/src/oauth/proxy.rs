//! Chooses the proxy for an identity provider. Deployments rely on these rules, which differ from reqwest's.

use http::Uri;

/// The URL of the first proxy that the environment names, for both `http:` and `https:`. A SOCKS proxy counts as none.
pub(super) fn for_host(host: &str, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let host = host.to_ascii_lowercase();
    let exempt = variable("NO_PROXY").or_else(|| variable("no_proxy")).unwrap_or_default().to_ascii_lowercase();
    if exempt.split(',').any(|pattern| matches(pattern, &host)) {
        return None;
    }
    for uri in VARIABLES.iter().filter_map(|name| variable(name)?.parse::<Uri>().ok()) {
        match (uri.scheme_str().unwrap_or("http"), uri.authority()) {
            (scheme @ ("http" | "https"), Some(authority)) => return Some(format!("{scheme}://{authority}")),
            (scheme, _) if scheme.starts_with("socks") => return None,
            _ => {}
        }
    }
    None
}

fn matches(pattern: &str, host: &str) -> bool {
    if pattern.starts_with(['*', '.']) {
        host.ends_with(pattern.trim_start_matches('*'))
    } else if pattern.ends_with(['*', '.']) {
        host.starts_with(pattern.trim_end_matches('*'))
    } else {
        host == pattern
    }
}

const VARIABLES: [&str; 6] = ["ALL_PROXY", "all_proxy", "HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_usable_variable_names_the_proxy_unless_the_host_is_exempt() {
        for (environment, expected) in [
            ("", None),
            ("HTTP_PROXY=a:1", Some("http://a:1")),
            ("HTTPS_PROXY=a all_proxy=https://user:secret@b/", Some("https://user:secret@b")),
            ("ALL_PROXY= HTTPS_PROXY=ftp://a http_proxy=b", Some("http://b")),
            ("ALL_PROXY=socks5://a HTTPS_PROXY=b", None),
            ("HTTPS_PROXY=a NO_PROXY=corp.test,login", Some("http://a")),
            ("HTTPS_PROXY=a no_proxy=other,login.CORP.test", None),
            ("HTTPS_PROXY=a NO_PROXY=.corp.test", None),
            ("HTTPS_PROXY=a NO_PROXY=*.test", None),
            ("HTTPS_PROXY=a NO_PROXY=login.*", None),
            ("HTTPS_PROXY=a NO_PROXY=*", None),
        ] {
            let variable = |name: &str| {
                environment.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
            };
            assert_eq!(for_host("Login.corp.test", variable).as_deref(), expected, "{environment}");
        }
    }
}
