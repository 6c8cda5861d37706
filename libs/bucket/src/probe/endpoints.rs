//! Decides which servers may get a node's credentials. A bucket's URL comes from a client, and the credentials from the node's operator.

use url::Url;

use crate::BucketError;
use crate::connect::{endpoint_in_environment, only_signs, virtual_host};
use crate::environment::Environment;
use crate::location::{Location, Remote, parse_endpoint};

/// The servers that a node's configuration and environment name. The cloud's own endpoint is always allowed.
pub struct Endpoints<'a> {
    listed: Vec<&'a str>,
    configured_url: Option<&'a str>,
    environment: Environment,
}

impl<'a> Endpoints<'a> {
    /// `property` gives a value of the node's own configuration.
    pub fn of_node(property: impl Fn(&str) -> Option<&'a str>) -> Endpoints<'a> {
        let listed = property(KEY).unwrap_or_default().split(',').map(str::trim);
        Endpoints {
            listed: listed.filter(|entry| !entry.is_empty()).collect(),
            configured_url: property(thalweg_proto::BUCKET_URL_KEY).filter(|url| !url.is_empty()),
            environment: Environment::new(Environment::of_process()),
        }
    }

    /// The entries of `remote.storage.endpoints`, or why one is not valid.
    pub fn listed(&self) -> Result<Vec<String>, String> {
        let parsed = self.listed.iter().map(|entry| parse_endpoint(entry).map(|endpoint| text(&endpoint)));
        parsed.collect::<Result<Vec<String>, String>>().map_err(|why| format!("in {KEY}, {why}"))
    }

    /// Checks a URL before the first request to it. Without a list, the server of the cluster's `stored` URL is allowed too.
    pub fn check(&self, url: &str, stored: Option<&str>) -> Result<(), BucketError> {
        let Location::Remote(remote) = Location::parse(url)? else { return Ok(()) };
        let known = self.configured_url.into_iter().chain(stored.filter(|_| self.listed.is_empty()));
        let known = known.filter_map(|url| match Location::parse(url).ok()? {
            Location::Remote(other) => Some(*other),
            Location::Directory(_) => None,
        });
        // A server that was named for one kind of credentials gets no other kind.
        let known = known.filter(|other| {
            other.service == remote.service
                && (other.allows_instance_credentials || !remote.allows_instance_credentials)
        });
        self.check_remote(&remote, &Vec::from_iter(known)).map_err(BucketError::Unusable)
    }

    fn check_remote(&self, remote: &Remote, known: &[Remote]) -> Result<(), String> {
        let default = endpoint_in_environment(remote.service, &self.environment);
        let is_signed = only_signs(remote, &self.environment);
        if is_signed && self.listed.is_empty() && self.configured_url.is_none() && default.is_none() {
            return Ok(());
        }
        // They become part of a host name in the cloud's domain, where other customers have servers too.
        let has_dot = remote.region.iter().chain(&remote.account).any(|label| label.contains('.'));
        if has_dot && !known.iter().any(|other| (&other.region, &other.account) == (&remote.region, &remote.account)) {
            return Err("`region` and `account` have no dots; give a server as ?endpoint=https://HOST".to_owned());
        }
        let server_of = |remote: &Remote| {
            let endpoint = remote.endpoint.as_ref().or(default.as_ref())?;
            let is_other_host = remote.is_virtual_hosted == Some(true) && !is_signed;
            let host = virtual_host(endpoint, &remote.name).filter(|_| is_other_host);
            Some(text(host.as_ref().unwrap_or(endpoint)))
        };
        let Some(server) = server_of(remote) else { return Ok(()) };
        let mut allowed = self.listed()?;
        allowed.extend(known.iter().filter_map(server_of).chain(default.iter().map(text)));
        allowed.contains(&server).then_some(()).ok_or_else(|| {
            format!(
                "this broker may not send its credentials to {server}; add that to {KEY} in the configuration of \
                 every broker, and restart them"
            )
        })
    }
}

/// A valid URL holds no credential, so it may be logged.
pub fn is_valid_url(url: &str) -> bool {
    Location::parse(url).is_ok()
}

fn text(endpoint: &Url) -> String {
    endpoint.as_str().trim_end_matches('/').to_owned()
}

const KEY: &str = "remote.storage.endpoints";

#[cfg(test)]
mod tests {
    use super::*;

    const SIGNING: &str = "AWS_ACCESS_KEY_ID=i AWS_SECRET_ACCESS_KEY=s";
    const A: &str = "s3://b?endpoint=https://a.test";

    /// `node` has variables, properties and the URL `stored`. The check sends no request.
    fn allows(node: &str, url: &str) -> bool {
        let pairs = || node.split(' ').filter_map(|pair| pair.split_once('='));
        let value = |key: &str| pairs().find(|(name, _)| *name == key).map(|(_, value)| value);
        let environment = Environment::new(pairs().map(|(name, value)| (name.to_owned(), value.to_owned())));
        Endpoints { environment, ..Endpoints::of_node(value) }.check(url, value("stored")).is_ok()
    }

    #[test]
    fn each_way_to_name_a_server_allows_only_that_server() {
        for node in [
            "AWS_ENDPOINT_URL=https://a.test/",
            &format!("{KEY}=https://z.test,https://A.test:443"),
            &format!("remote.storage.url={A}"),
            &format!("stored={A}"),
        ] {
            for url in [A, "s3://other/p?endpoint=https://a.test/", "s3://b?region=r", "gs://b", "file:///b"] {
                assert!(allows(node, url), "{node}: {url}");
            }
            for more in [".other.test", ":444", "/path", "&addressing=virtual", "&region=r.elb"] {
                assert!(!allows(node, &format!("{A}{more}")), "{node}: {more}");
            }
            assert!(!allows(node, &A.replace("https", "http")), "{node}");
        }
    }

    #[test]
    fn the_stored_url_counts_only_for_its_own_credentials_and_without_a_list() {
        let stored = format!("stored={A}");
        assert!(!allows(&stored, &A.replace("s3:", "gs:")));
        assert!(!allows(&stored, &format!("{A}&credentials=instance")));
        assert!(!allows(&format!("{stored} {KEY}=https://z.test"), A));
        assert!(!allows(&format!("{stored} {KEY}=a.test"), A));
        let unusual = format!("{A}&addressing=virtual&region=r.1&credentials=instance");
        assert!(allows(&format!("stored={unusual} AWS_ENDPOINT_URL=wrong remote.storage.url=gs://b"), &unusual));
    }

    #[test]
    fn a_key_that_only_signs_works_anywhere_until_the_node_names_a_place() {
        assert!(allows(SIGNING, A));
        assert!(!allows(SIGNING, &format!("{A}&credentials=instance")));
        for more in [
            "AWS_SESSION_TOKEN=t",
            "AWS_SSE_CUSTOMER_KEY_BASE64=k",
            "AWS_ENDPOINT_URL_S3=https://z.test",
            "remote.storage.url=s3://b",
            &format!("{KEY}=https://z.test"),
        ] {
            assert!(!allows(&format!("{SIGNING} {more}"), A), "{more}");
        }
        assert!(!allows(&format!("{SIGNING} AZURE_STORAGE_KEY=k"), &A.replace("s3:", "az:")));
    }
}
