//! Builds the client of a remote store from its URL and the environment. The URL wins where both give a value.
//!
//! `object_store` asks the instance metadata service when it finds no other credentials. Each function here refuses
//! that case unless the URL allows it.

mod listing;
mod options;
mod redirect;
mod service;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientOptions, CredentialProvider, ObjectStore, RetryConfig};
use thalweg_security::http::{CONNECT_TIMEOUT, Trust};
use url::Url;

use self::options::Connector;
pub(crate) use self::service::PATIENCE;
use crate::environment::Environment;
use crate::location::{Remote, Service, parse_endpoint};

type Connection = (Arc<dyn ObjectStore>, Login);
/// Gets the credentials that the store's next request will use. It sends a request only for a token that must be renewed.
pub(crate) type Login = Box<dyn Fn() -> BoxFuture<'static, object_store::Result<()>> + Send + Sync>;

/// Sends no request. The error may contain a secret.
pub(crate) fn connect(remote: &Remote, environment: &Environment) -> Result<Connection, String> {
    let built = match remote.service {
        Service::S3 => s3(remote, environment)?.build().map(|s3| joined(remote, Arc::clone(s3.credentials()), s3)),
        Service::Azure => {
            azure(remote, environment)?.build().map(|az| joined(remote, Arc::clone(az.credentials()), az))
        }
        Service::Google => {
            google(remote, environment)?.build().map(|gs| joined(remote, Arc::clone(gs.credentials()), gs))
        }
    };
    built.map_err(|cause| crate::cause::chain(&cause))
}

/// The credentials that a bucket would use, for requests to another service of AWS. Sends no request.
pub fn aws_credentials(region: &str, allows_instance_credentials: bool) -> Result<AwsCredentialProvider, String> {
    let environment = Environment::new(Environment::of_process());
    let remote = Remote {
        service: Service::S3,
        name: "unused".to_owned(),
        prefix: Default::default(),
        endpoint: None,
        region: Some(region.to_owned()),
        account: None,
        is_virtual_hosted: None,
        allows_instance_credentials,
    };
    let store = s3(&remote, &environment)?.build().map_err(|cause| environment.redact(&crate::cause::chain(&cause)))?;
    Ok(Arc::clone(store.credentials()))
}

fn joined<C: Send + Sync + 'static>(
    remote: &Remote,
    credentials: Arc<dyn CredentialProvider<Credential = C>>,
    store: impl ObjectStore,
) -> Connection {
    let login: Login = Box::new(move || {
        let credentials = Arc::clone(&credentials);
        Box::pin(async move { credentials.get_credential().await.map(drop) })
    });
    (Arc::new(PrefixStore::new(store, remote.prefix.clone())), login)
}

fn s3(remote: &Remote, environment: &Environment) -> Result<AmazonS3Builder, String> {
    use AmazonS3ConfigKey as Key;
    let settings = Settings(environment.settings::<Key>("AWS_")?);
    let has_key = settings.has(&[Key::AccessKeyId, Key::SecretAccessKey]);
    if !has_key && (settings.has(&[Key::AccessKeyId]) || settings.has(&[Key::SecretAccessKey])) {
        return Err("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned());
    }
    let has_credentials = has_key
        || settings.has(&[Key::WebIdentityTokenFile, Key::RoleArn])
        || settings.has(&[Key::ContainerCredentialsRelativeUri])
        || settings.has(&[Key::ContainerCredentialsFullUri, Key::ContainerAuthorizationTokenFile]);
    require(remote, has_credentials, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")?;
    let endpoint = endpoint(remote, environment)?;
    let needs_tls = !(has_key && is_plain(endpoint.as_ref()));
    let bundle = environment.value("AWS_CA_BUNDLE").filter(|_| needs_tls).map(|path| Trust::file(Path::new(path)));
    let trust = bundle.transpose().map_err(|why| format!("AWS_CA_BUNDLE: {why}"))?;

    // Amazon's certificates do not cover a name with dots.
    let is_virtual_hosted = remote.is_virtual_hosted.unwrap_or(endpoint.is_none() && !remote.name.contains('.'));
    let mut builder = AmazonS3Builder::new().with_client_options(client_options(endpoint.as_ref()));
    // Object Lock needs a checksum, and the signature computes this one anyway. Some other stores refuse the header.
    if endpoint.as_ref().is_none_or(is_of_amazon) {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let mut builder = settings
        .without(&[Key::SkipSignature, Key::ConditionalPut])
        .fold(builder, |builder, (key, value)| builder.with_config(key, value))
        .with_bucket_name(&remote.name)
        .with_virtual_hosted_style_request(is_virtual_hosted)
        .with_http_connector(Connector { trust })
        .with_retry(RETRY);
    if let Some(region) = &remote.region {
        builder = builder.with_region(region);
    }
    if let Some(mut endpoint) = endpoint {
        if is_virtual_hosted {
            endpoint =
                virtual_host(&endpoint, &remote.name).ok_or("addressing=virtual needs an endpoint with a host name")?;
        }
        builder = builder.with_config(Key::S3Endpoint, endpoint.as_str().trim_end_matches('/'));
    }
    Ok(builder)
}

fn is_of_amazon(endpoint: &Url) -> bool {
    let suffixes = [".amazonaws.com", ".amazonaws.com.cn"];
    endpoint.domain().is_some_and(|domain| suffixes.iter().any(|suffix| domain.ends_with(suffix)))
}

fn azure(remote: &Remote, environment: &Environment) -> Result<MicrosoftAzureBuilder, String> {
    use AzureConfigKey as Key;
    let mut settings = Settings(environment.settings::<Key>("AZURE_")?);
    // The names that Azure's own tools use.
    for (key, name) in [
        (Key::AccountName, "AZURE_STORAGE_ACCOUNT"),
        (Key::AccessKey, "AZURE_STORAGE_KEY"),
        (Key::MsiEndpoint, "IDENTITY_ENDPOINT"),
    ] {
        if let Some(value) = environment.value(name) {
            settings.0.insert(0, (key, value));
        }
    }
    let account = remote.account.as_deref().or(settings.value(Key::AccountName));
    let account = account.ok_or("add ?account=NAME to the URL, or set AZURE_STORAGE_ACCOUNT_NAME")?;
    let has_credentials = [Key::AccessKey, Key::Token, Key::SasKey].into_iter().any(|key| settings.has(&[key]))
        || settings.has(&[Key::ClientId, Key::AuthorityId, Key::ClientSecret])
        || settings.has(&[Key::ClientId, Key::AuthorityId, Key::FederatedTokenFile]);
    require(remote, has_credentials, "AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN")?;
    let endpoint = endpoint(remote, environment)?;
    let builder = MicrosoftAzureBuilder::new().with_client_options(client_options(endpoint.as_ref()));
    let builder = settings
        .without(&[Key::SkipSignature, Key::CredentialType, Key::UseEmulator, Key::UseAzureCli])
        .fold(builder, |builder, (key, value)| builder.with_config(key, value))
        .with_account(account)
        .with_container_name(&remote.name)
        .with_http_connector(Connector::default())
        .with_retry(RETRY);
    Ok(match endpoint {
        Some(endpoint) => builder.with_endpoint(endpoint.as_str().trim_end_matches('/').to_owned()),
        None => builder,
    })
}

fn google(remote: &Remote, environment: &Environment) -> Result<GoogleCloudStorageBuilder, String> {
    use GoogleConfigKey as Key;
    let login = environment.value("HOME").map(|home| format!("{home}/{GCLOUD_LOGIN}"));
    let mut settings = Settings(environment.settings::<Key>("GOOGLE_")?);
    if let Some(login) = login.as_deref().filter(|login| Path::new(login).exists()) {
        settings.0.insert(0, (Key::ApplicationCredentials, login));
    }
    let sources = [Key::ApplicationCredentials, Key::ServiceAccount, Key::ServiceAccountKey, Key::BearerToken];
    require(remote, sources.into_iter().any(|key| settings.has(&[key])), "GOOGLE_APPLICATION_CREDENTIALS")?;
    if ![Key::ServiceAccount, Key::ServiceAccountKey, Key::BearerToken].into_iter().any(|key| settings.has(&[key])) {
        settings.value(Key::ApplicationCredentials).map_or(Ok(()), check_google_file)?;
    }
    let endpoint = endpoint(remote, environment)?;
    let builder = GoogleCloudStorageBuilder::new().with_client_options(client_options(endpoint.as_ref()));
    // Batches need the JSON API, which an `endpoint` may not serve. Every other request uses the XML API.
    let builder = builder.with_disable_bulk_delete(true);
    let builder = settings
        .without(&[Key::SkipSignature])
        .fold(builder, |builder, (key, value)| builder.with_config(key, value))
        .with_bucket_name(&remote.name)
        .with_http_connector(Connector::default())
        .with_retry(RETRY);
    Ok(match endpoint {
        Some(endpoint) => builder.with_base_url(endpoint.as_str().trim_end_matches('/')),
        None => builder,
    })
}

/// `object_store` cannot exchange the tokens of another identity provider. It reports the file's other faults itself.
fn check_google_file(path: &str) -> Result<(), String> {
    let file = std::fs::read(path).ok().and_then(|bytes| serde_json::from_slice::<serde_json::Value>(&bytes).ok());
    match file.unwrap_or_default()["type"].as_str() {
        Some(kind @ ("external_account" | "external_account_authorized_user" | "impersonated_service_account")) => {
            Err(format!(
                "{path} has credentials of the type {kind}, which is not supported; use a service account's key, or \
                 on Google Cloud no file and credentials=instance"
            ))
        }
        _ => Ok(()),
    }
}

/// Whether a server gets nothing that it could use elsewhere. S3's signature covers the host, and Azure's does not.
pub(crate) fn only_signs(remote: &Remote, environment: &Environment) -> bool {
    use AmazonS3ConfigKey as Key;
    let settings = Settings(environment.settings::<Key>("AWS_").unwrap_or_default());
    remote.service == Service::S3
        && !remote.allows_instance_credentials
        && settings.has(&[Key::AccessKeyId, Key::SecretAccessKey])
        && !settings.has(&[Key::Token])
        && environment.value("AWS_SSE_CUSTOMER_KEY_BASE64").is_none()
}

/// Of two values for one key, the later one counts.
struct Settings<'a, K>(Vec<(K, &'a str)>);

impl<'a, K: Copy + PartialEq> Settings<'a, K> {
    fn value(&self, key: K) -> Option<&'a str> {
        self.0.iter().rev().find(|(found, _)| *found == key).map(|(_, value)| *value)
    }

    fn has(&self, keys: &[K]) -> bool {
        keys.iter().all(|key| self.value(*key).is_some())
    }

    fn without(self, keys: &[K]) -> impl Iterator<Item = (K, &'a str)> {
        self.0.into_iter().filter(|(key, _)| !keys.contains(key))
    }
}

fn require(remote: &Remote, has_credentials: bool, variables: &str) -> Result<(), String> {
    if has_credentials || remote.allows_instance_credentials {
        return Ok(());
    }
    Err(format!(
        "there are no credentials; set {variables} in the environment, or add credentials=instance to the URL's \
         parameters to ask the instance metadata service"
    ))
}

fn endpoint(remote: &Remote, environment: &Environment) -> Result<Option<Url>, String> {
    match (&remote.endpoint, endpoint_variable(remote.service, environment)) {
        (None, Some(text)) => parse_endpoint(text).map(Some).map_err(|why| format!("in the environment, {why}")),
        (endpoint, _) => Ok(endpoint.clone()),
    }
}

/// `None` also if it is not valid.
pub(crate) fn endpoint_in_environment(service: Service, environment: &Environment) -> Option<Url> {
    parse_endpoint(endpoint_variable(service, environment)?).ok()
}

fn endpoint_variable(service: Service, environment: &Environment) -> Option<&str> {
    match service {
        Service::S3 => {
            let settings = Settings(environment.settings("AWS_").ok()?);
            settings.value(AmazonS3ConfigKey::S3Endpoint).or(settings.value(AmazonS3ConfigKey::Endpoint))
        }
        Service::Azure => Settings(environment.settings("AZURE_").ok()?).value(AzureConfigKey::Endpoint),
        Service::Google => Settings(environment.settings("GOOGLE_").ok()?).value(GoogleConfigKey::BaseUrl),
    }
}

/// The endpoint with the bucket's name before its host name, if it has one.
pub(crate) fn virtual_host(endpoint: &Url, bucket: &str) -> Option<Url> {
    let mut named = endpoint.clone();
    named.set_host(Some(&format!("{bucket}.{}", endpoint.domain()?))).ok()?;
    Some(named)
}

/// The defaults, which the environment can change.
fn client_options(endpoint: Option<&Url>) -> ClientOptions {
    ClientOptions::new()
        .with_allow_http(is_plain(endpoint))
        .with_connect_timeout(CONNECT_TIMEOUT)
        .with_timeout_disabled()
}

fn is_plain(endpoint: Option<&Url>) -> bool {
    endpoint.is_some_and(|endpoint| endpoint.scheme() == "http")
}

/// Covers a throttled request or a closed connection. Callers handle longer failures, and must see them soon.
const RETRY: RetryConfig = RetryConfig {
    backoff: BackoffConfig { init_backoff: Duration::from_millis(100), max_backoff: Duration::from_secs(1), base: 3.0 },
    max_retries: 3,
    retry_timeout: Duration::from_secs(10),
};
/// Google Cloud Storage and Cloudflare R2 allow one write a second to each key.
pub(crate) const KEY_WRITE_INTERVAL: Duration = Duration::from_secs(1);
const GCLOUD_LOGIN: &str = ".config/gcloud/application_default_credentials.json";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::location::Location;
    use crate::{Bucket, BucketError};

    /// Opening sends no request, and these tests do nothing else with the bucket.
    fn open(url: &str, variables: &str) -> Result<Bucket, BucketError> {
        Bucket::open_with(url, pairs(variables))
    }

    fn pairs(variables: &str) -> Vec<(String, String)> {
        let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn incomplete_credentials_are_refused_instead_of_asking_the_metadata_service() {
        for (url, variables) in [
            ("s3://b", ""),
            ("s3://b", "AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY= AWS_PROFILE=work"),
            ("s3://b", "AWS_ROLE_ARN=role AWS_SESSION_TOKEN=token AWS_SKIP_SIGNATURE=true"),
            ("s3://b", "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:1"),
            ("az://b?account=a", ""),
            ("az://b?account=a", "AZURE_CLIENT_ID=id AZURE_TENANT_ID=id AZURE_CREDENTIAL_TYPE=managed_identity"),
            ("gs://b", "HOME=/nonexistent GOOGLE_CLOUD_PROJECT=p"),
        ] {
            let error = open(url, variables).unwrap_err();
            assert!(matches!(&error, BucketError::Unusable(why) if why.contains("credentials=instance")), "{error}");
        }
    }

    #[test]
    fn each_source_of_credentials_opens() {
        for (url, variables) in [
            ("s3://b?", "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=SECRETSECRET"),
            ("s3://b?", "AWS_ROLE_ARN=role AWS_WEB_IDENTITY_TOKEN_FILE=/token"),
            ("s3://b?credentials=instance&", "AWS_METADATA_ENDPOINT=http://127.0.0.1:1"),
            ("az://b?", "AZURE_STORAGE_ACCOUNT=a AZURE_STORAGE_KEY=SECRETSECRET"),
            ("az://b?account=a&", "AZURE_STORAGE_SAS_TOKEN=sv=1&sig=SECRETSECRET"),
            ("gs://b?", "GOOGLE_BEARER_TOKEN=SECRETSECRET"),
        ] {
            let bucket = open(&format!("{url}endpoint=http://127.0.0.1:1"), variables).unwrap();
            assert!(!format!("{bucket:?}").contains("SECRET"));
        }
    }

    #[test]
    fn a_bad_variable_is_named_and_not_shown() {
        for (url, variables, expected) in [
            ("s3://b", "AWS_SECRET_ACCESS_KEY=HIDDENHIDDEN", "set both"),
            ("s3://b", "AWS_ACCESS_KEY_ID=HIDDEN\n AWS_SECRET_ACCESS_KEY=s", "AWS_ACCESS_KEY_ID contains a line break"),
            ("s3://b", "AWS_ACCESS_KEY_ID=i AWS_SECRET_ACCESS_KEY=s AWS_ENDPOINT_URL=HIDDEN", "in the environment"),
            ("s3://b", "AWS_ACCESS_KEY_ID=i AWS_SECRET_ACCESS_KEY=s AWS_CA_BUNDLE=/nonexistent", "AWS_CA_BUNDLE: /non"),
            ("s3://b", "AWS_ACCESS_KEY_ID=i AWS_SECRET_ACCESS_KEY=s AWS_PROXY_URL=ftp://a:HIDDEN@b", "_PROXY_URL"),
            ("s3://b", "AWS_ACCESS_KEY_ID=i AWS_SECRET_ACCESS_KEY=s AWS_TIMEOUT=HIDDEN", "_TIMEOUT: expected a time"),
            ("az://b", "AZURE_STORAGE_KEY=HIDDENHIDDEN", "?account="),
            ("gs://b", "GOOGLE_APPLICATION_CREDENTIALS={\"key\":\"HIDDEN\"}", "$GOOGLE_APPLICATION_CREDENTIALS"),
        ] {
            let message = open(url, variables).unwrap_err().to_string();
            assert!(message.contains(expected) && !message.contains("HIDDEN"), "{message}");
        }
    }

    #[test]
    fn uploads_to_amazon_have_a_checksum() {
        for (url, variables, expected) in [
            ("s3://b", "", Some("sha256")),
            ("s3://b?endpoint=https://s3.eu-west-1.amazonaws.com", "", Some("sha256")),
            ("s3://b", "AWS_CHECKSUM_ALGORITHM=crc64nvme", Some("crc64nvme")),
            ("s3://b?endpoint=http://a.test", "", None),
        ] {
            let environment =
                Environment::new(pairs(&format!("AWS_ACCESS_KEY_ID=i AWS_SECRET_ACCESS_KEY=s {variables}")));
            let Ok(Location::Remote(remote)) = Location::parse(url) else { panic!("{url}") };
            let checksum = s3(&remote, &environment).unwrap().get_config_value(&AmazonS3ConfigKey::Checksum);
            assert_eq!(checksum.as_deref(), expected, "{url} {variables}");
        }
    }

    #[test]
    fn the_url_overrides_the_environment() {
        let variables = "AWS_ACCESS_KEY_ID=i AWS_SECRET_ACCESS_KEY=s AWS_ENDPOINT_URL_S3=http://a.test AWS_REGION=a";
        let environment = Environment::new(pairs(variables));
        for (url, endpoint, region) in [
            ("s3://logs", "http://a.test", "a"),
            ("s3://logs?endpoint=http://b.test/&region=b", "http://b.test", "b"),
            ("s3://logs?endpoint=https://b.test:9&addressing=virtual", "https://logs.b.test:9", "a"),
        ] {
            let Ok(Location::Remote(remote)) = Location::parse(url) else { panic!("{url}") };
            let builder = s3(&remote, &environment).unwrap();
            assert_eq!(builder.get_config_value(&AmazonS3ConfigKey::S3Endpoint).unwrap(), endpoint);
            assert_eq!(builder.get_config_value(&AmazonS3ConfigKey::Region).unwrap(), region);
        }
    }
}
