//! Makes the HTTP client that the options of `object_store` describe. Variables such as `AWS_PROXY_URL` set them.

use std::time::Duration;

use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientConfigKey as Key, ClientOptions};
use thalweg_security::http::{Client, Proxies, Settings, Trust};
use tracing::warn;

use super::service::Service;
use crate::hedge::Hedge;

/// `object_store` calls it for the store, and for each token service.
#[derive(Debug, Default)]
pub(super) struct Connector {
    /// Besides the system's certificates. Machines often set `AWS_CA_BUNDLE` for other programs, so it takes none away.
    pub trust: Option<Trust>,
}

struct Options<'a>(&'a ClientOptions);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let service = self.service(&Options(options));
        service.map(HttpClient::new).map_err(|why| object_store::Error::Generic { store: "HTTP", source: why.into() })
    }
}

impl Connector {
    fn service(&self, options: &Options<'_>) -> Result<Service, String> {
        if options.flag(Key::Http2Only)? || !options.flag(Key::Http1Only)? {
            warn!("the environment asks for HTTP/2, but the bucket's client speaks only HTTP/1.1");
        }

        let mut settings = Settings::new(self.trust(options)?);
        let exempt = options.0.get_config_value(&Key::ProxyExcludes).unwrap_or_default();
        let proxies = options.parsed(Key::ProxyUrl, "an http: or https: URL", |url| Proxies::only(url, &exempt))?;
        settings.proxies = proxies.unwrap_or(settings.proxies);
        settings.connect_timeout = options.duration(Key::ConnectTimeout)?.unwrap_or(settings.connect_timeout);
        settings.idle_timeout = options.duration(Key::PoolIdleTimeout)?.unwrap_or(settings.idle_timeout);
        let idle_count_max = options.parsed(Key::PoolMaxIdlePerHost, "a number", |text| text.parse().ok())?;
        settings.idle_count_max = idle_count_max.unwrap_or(settings.idle_count_max);
        settings.shuffles_addresses = options.flag(Key::RandomizeAddresses)?;

        let client = Client::new(settings);
        Ok(Service {
            unpooled: client.without_pool(),
            client,
            hedge: Hedge::default(),
            allows_http: options.flag(Key::AllowHttp)?,
            user_agent: options.parsed(Key::UserAgent, "a header's value", |text| text.parse().ok())?,
            patience: options.duration(Key::ReadTimeout)?.or(options.duration(Key::Timeout)?),
        })
    }

    fn trust(&self, options: &Options<'_>) -> Result<Trust, String> {
        if options.flag(Key::AllowInvalidCertificates)? {
            return Ok(Trust::unchecked());
        }
        let own = self.trust.clone().unwrap_or_else(Trust::empty);
        let trust = if options.flag(Key::NoSystemCertificates)? { own } else { own.and_system() };
        match options.0.get_config_value(&Key::ProxyUrl).and(options.0.get_config_value(&Key::ProxyCaCertificate)) {
            Some(pem) => trust.and_pem(&pem).map_err(|why| format!("{}: {why}", variable(Key::ProxyCaCertificate))),
            None => Ok(trust),
        }
    }
}

impl Options<'_> {
    fn flag(&self, key: Key) -> Result<bool, String> {
        let value = self.parsed(key, "true or false", |text| match text.to_ascii_lowercase().as_str() {
            "1" | "true" | "on" | "yes" | "y" => Some(true),
            "0" | "false" | "off" | "no" | "n" => Some(false),
            _ => None,
        });
        Ok(value?.unwrap_or(false))
    }

    fn duration(&self, key: Key) -> Result<Option<Duration>, String> {
        self.parsed(key, "a time such as 30s", |text| humantime::parse_duration(text).ok())
    }

    /// The error does not quote the value, which can hold a password.
    fn parsed<T>(&self, key: Key, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Result<Option<T>, String> {
        let invalid = || format!("{}: expected {expected}", variable(key));
        self.0.get_config_value(&key).map(|text| parse(&text).ok_or_else(invalid)).transpose()
    }
}

fn variable(key: Key) -> String {
    let name: &str = key.as_ref();
    format!("the variable that ends in _{}", name.to_ascii_uppercase())
}
