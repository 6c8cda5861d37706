//! A `client.properties` file of Kafka's tools, or its librdkafka equivalent.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use thalweg_admin::failure::Failure;
use thalweg_broker::config::jaas;
use thalweg_client::SaslMechanism;
use thalweg_common::{text_file, values};
use thalweg_security::Secret;
use thalweg_security::stores::ClientStores;

use super::Credentials;
use super::tls_settings::{TlsFiles, TlsSettings};
use crate::shared::output::note;

#[derive(Clone, Default)]
pub(crate) struct ClientProperties {
    /// `None` if all settings are from the command line.
    pub path: Option<PathBuf>,
    pub brokers: Option<String>,
    pub credentials: Credentials,
    /// `security.protocol` in upper case; empty if unset.
    pub protocol: String,
    /// The settings for a schema registry.
    pub registry: BTreeMap<String, String>,
    /// An error here stops only a command that uses the registry.
    pub registry_tls: Option<Result<Box<ClientStores>, String>>,
    /// The settings that the command has not taken yet.
    rest: BTreeMap<String, String>,
}

impl ClientProperties {
    pub(crate) fn read(path: &str) -> Result<ClientProperties, String> {
        ClientProperties::combine(Some(path), BTreeMap::new())
    }

    /// The settings of a file, if there is one, with `overrides` in place of its own.
    pub(crate) fn combine(path: Option<&str>, overrides: BTreeMap<String, String>) -> Result<ClientProperties, String> {
        let path = path.map(|path| values::path(path.into())).transpose()?;
        let pairs = path.as_deref().map(text_file::read_properties).transpose().map_err(|error| error.to_string())?;
        let mut pairs = pairs.unwrap_or_default();
        pairs.extend(overrides);
        Ok(ClientProperties { path, ..ClientProperties::parse(pairs)? })
    }

    /// As Kafka's tools do, takes a login that the protocol needs and the properties lack from the section `KafkaClient`.
    pub(crate) fn complete_login(&mut self, jaas_file: &Path) -> Result<(), String> {
        if !self.protocol.starts_with("SASL") || self.credentials.uses_sasl() {
            return Ok(());
        }
        let sections = jaas::parse_file(&text_file::read(jaas_file).map_err(|error| error.to_string())?)?;
        if let Some((user, password)) = sections.get("KafkaClient").into_iter().flatten().find_map(jaas::Module::login)
        {
            self.credentials.sasl_user = Some(user.to_owned());
            self.credentials.sasl_password = Some(Secret::new(password.to_owned()));
        }
        Ok(())
    }

    pub(crate) fn set_default(&mut self, key: &str, value: &str) {
        self.rest.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }

    /// If so, the variables for TLS and logins do not apply.
    pub(crate) fn decides_security(&self) -> bool {
        self.path.is_some() || !self.protocol.is_empty()
    }

    /// For messages.
    pub(crate) fn name(&self) -> String {
        self.path.as_ref().map_or_else(|| "the client's properties".to_owned(), |path| path.display().to_string())
    }

    /// Removes and parses a setting that the command applies.
    pub(crate) fn take<T>(
        &mut self,
        key: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Failure> {
        let value = self.rest.remove(key).map(|value| parse(&value)).transpose();
        value.map_err(|cause| Failure::usage(format!("{}: {key}: {cause}", self.name())))
    }

    pub(crate) fn note_unused(&self) {
        if !self.rest.is_empty() {
            let keys: Vec<&str> = self.rest.keys().map(String::as_str).collect();
            note(&format!("{}: not used by this command: {}", self.name(), keys.join(", ")));
        }
    }

    fn parse(rest: BTreeMap<String, String>) -> Result<ClientProperties, String> {
        let mut file = ClientProperties { rest, ..ClientProperties::default() };
        if let Some((key, _)) = file.rest.iter().find(|(_, value)| value.contains("${"))
            && file.rest.contains_key("config.providers")
        {
            return Err(format!("{key} uses config.providers, which is not supported; write the value itself"));
        }
        (file.registry, file.rest) =
            std::mem::take(&mut file.rest).into_iter().partition(|(key, _)| is_for_registry(key));
        file.registry_tls = file.take_registry_tls();
        file.brokers = file.any(&["bootstrap.servers", "metadata.broker.list"]);
        let protocol = file.any(&["security.protocol"]).unwrap_or_default().to_ascii_uppercase();
        if !["", "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"].contains(&protocol.as_str()) {
            return Err(format!("security.protocol is {protocol}; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"));
        }
        if protocol.ends_with("SSL") {
            file.read_tls()?;
        }
        if protocol.starts_with("SASL") {
            file.read_sasl()?;
        }
        Ok(ClientProperties { protocol, ..file })
    }

    fn read_tls(&mut self) -> Result<(), String> {
        let (files, tls_settings) = TlsSettings::take(&mut self.rest)?;
        let tls_settings = Box::new(tls_settings);
        let TlsFiles { ca: tls_ca, certificate: tls_cert, key: tls_key } = files;
        self.credentials = Credentials { tls: true, tls_ca, tls_cert, tls_key, tls_settings, ..Credentials::default() };
        Ok(())
    }

    fn take_registry_tls(&mut self) -> Option<Result<Box<ClientStores>, String>> {
        let mut pairs = BTreeMap::new();
        self.rest.retain(|key, value| {
            let own = key.strip_prefix("schema.registry.");
            pairs.extend(own.map(|key| (key.to_owned(), value.clone())));
            own.is_none()
        });
        let taken = TlsSettings::take(&mut pairs);
        self.rest.extend(pairs.into_iter().map(|(key, value)| (format!("schema.registry.{key}"), value)));
        match taken {
            Ok((TlsFiles { ca: None, certificate: None, .. }, settings)) if settings.is_empty() => None,
            Ok((files, settings)) => Some(Ok(Box::new(settings.stores(files)))),
            Err(cause) => Some(Err(format!("for the schema registry, {cause}"))),
        }
    }

    fn read_sasl(&mut self) -> Result<(), String> {
        // With OAUTHBEARER, only the class of the callback handler tells.
        if self.rest.values().any(|value| value == "AWS_MSK_IAM" || value.starts_with("software.amazon.msk.auth.iam."))
        {
            return Err("MSK IAM is not supported; enable SASL/SCRAM or mutual TLS on the MSK cluster, and use that \
                        listener"
                .to_owned());
        }
        let mut options = match self.any(&["sasl.jaas.config"]) {
            Some(text) => {
                jaas_options(&text).ok_or("sasl.jaas.config must have the form MODULE required name=\"value\" ...;")?
            }
            None => BTreeMap::new(),
        };
        self.credentials.sasl_mechanism = self.any(&["sasl.mechanism", "sasl.mechanisms"]);
        let mechanism = self.credentials.sasl_mechanism.as_deref().map(str::parse::<SaslMechanism>).transpose()?;
        let mut take = |option: &str, keys: &[&str]| self.any(keys).or(options.remove(option));
        let (user, password);
        if mechanism == Some(SaslMechanism::OAuthBearer) {
            user = take("clientId", &["sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"]);
            password = take(
                "clientSecret",
                &["sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"],
            );
            self.credentials.oauth_scope = take("scope", &["sasl.oauthbearer.scope"]);
            let url = self.any(&["sasl.oauthbearer.token.endpoint.url"]);
            match url.as_deref().and_then(|url| url.strip_prefix("file:")) {
                Some(path) => self.credentials.oauth_token_file = Some(path.trim_start_matches("//").into()),
                None => self.credentials.oauth_token_url = url,
            }
        } else {
            (user, password) = (take("username", &["sasl.username"]), take("password", &["sasl.password"]));
        }
        (self.credentials.sasl_user, self.credentials.sasl_password) = (user, password.map(Secret::new));
        self.rest.extend(options.into_iter().map(|(name, value)| (format!("the JAAS option {name}"), value)));
        Ok(())
    }

    fn any(&mut self, keys: &[&str]) -> Option<String> {
        keys.iter().find_map(|key| self.rest.remove(*key).filter(|value| !value.is_empty()))
    }
}

/// Omits the values, which may be passwords.
impl fmt::Debug for ClientProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientProperties").field("path", &self.path).finish_non_exhaustive()
    }
}

fn is_for_registry(key: &str) -> bool {
    let is_login = key.strip_prefix("schema.registry.").unwrap_or(key).starts_with("basic.auth.");
    key == "schema.registry.url" || is_login
}

/// The options of `MODULE required name="value" name = 'value';`.
fn jaas_options(text: &str) -> Option<BTreeMap<String, String>> {
    let mut words = shlex::split(text.trim_end_matches(';'))?.into_iter().skip(2);
    let mut options = BTreeMap::new();
    while let Some(mut option) = words.next() {
        while option.split_once('=').is_none_or(|(_, value)| value.is_empty())
            && let Some(word) = words.next()
        {
            option += &word;
        }
        let (name, value) = option.split_once('=')?;
        options.insert(name.to_owned(), value.to_owned());
    }
    Some(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(lines: &str) -> Result<ClientProperties, String> {
        let pairs =
            ["security.protocol=sasl_ssl"].into_iter().chain(lines.lines()).filter_map(|line| line.split_once('='));
        ClientProperties::parse(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn an_oauth_login_gets_its_token_source() {
        let flags = |rest: &str| {
            let lines = format!("sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={rest}");
            parse(&lines).unwrap().credentials.flags()
        };
        assert!(flags("file:///dev/null").ends_with(" --oauth-token-file /dev/null"));
        assert_eq!(
            flags("https://a/t\nsasl.jaas.config=a.Module required clientId=app clientSecret=x scope=s;"),
            " --tls --sasl-user app --sasl-mechanism OAUTHBEARER --oauth-token-url https://a/t --oauth-scope s"
        );
    }

    #[test]
    fn java_and_librdkafka_spellings_give_the_same_credentials() {
        for lines in [
            "ssl.truststore.location=/ca\nsasl.jaas.config=a.Module required username=\"al\" password=\"p \\\"#=;\";",
            "ssl.truststore.location=/ca\nsasl.jaas.config=a.Module required username = al password= 'p \"#=;' ;",
            "ssl.ca.location=/ca\nsasl.username=al\nsasl.password=p \"#=;",
        ] {
            let file = parse(lines).unwrap();
            assert_eq!(file.credentials.flags(), " --tls --tls-ca /ca --sasl-user al");
            assert_eq!(file.credentials.sasl_password.unwrap().expose(), "p \"#=;");
            assert!(file.rest.is_empty());
        }
    }

    #[test]
    fn msk_iam_is_named_in_both_of_its_forms() {
        let handler =
            "sasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
        for lines in ["sasl.mechanism=AWS_MSK_IAM".to_owned(), format!("sasl.mechanism=OAUTHBEARER\n{handler}")] {
            assert!(parse(&lines).unwrap_err().starts_with("MSK IAM is not supported"));
        }
    }

    #[test]
    fn any_host_name_is_accepted_only_under_the_trust_store_of_the_same_file() {
        let alone = parse("ssl.endpoint.identification.algorithm=").unwrap();
        assert!(!alone.credentials.stores().accepts_any_name && alone.rest.len() == 1);
        let lax = parse("ssl.endpoint.identification.algorithm=\nssl.truststore.location=/a").unwrap().credentials;
        assert!(Credentials::default().or(lax.clone()).stores().accepts_any_name);
        for other in ["ssl.truststore.location=/b", "ssl.truststore.certificates=b"] {
            let stores = parse(other).unwrap().credentials.or(lax.clone()).stores();
            assert!(!stores.accepts_any_name && stores.trust.unwrap().name().to_str() != Some("/a"));
        }
    }

    #[test]
    fn unsupported_security_is_refused_without_showing_secrets() {
        for line in [
            "ssl.truststore.type=PKCS11",
            "ssl.truststore.location=a.jks\nssl.truststore.certificates=secret",
            "ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA",
            "ssl.endpoint.identification.algorithm=false",
            "ssl.keystore.key=secret",
            "ssl.enabled.protocols=TLSv1.1",
            "sasl.mechanism=GSSAPI",
            "sasl.jaas.config=a.Module required password=\"secret;",
            "security.protocol=TLS",
        ] {
            assert!(!parse(line).unwrap_err().contains("secret"), "{line}");
        }
    }
}
