//! Turns the key stores, passwords and users that Kafka's images take from files and their own variables into properties.

mod bitnami;
mod jaas_file;
mod stores;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;
use thalweg_broker::config::kafka_keys::matches_any;
use thalweg_broker::config::security::Protocol;
use thalweg_broker::config::{Properties, jaas};
use thalweg_common::text_file;
use thalweg_security::secret_file_name;

pub(super) use self::jaas_file::unapplied_files;
use super::image::Image;
use super::security::DroppedSetting;
use super::sources::{Choices, unreadable};
use super::{Listener, Settings};

/// What [`apply`] did.
#[derive(Default)]
pub(super) struct Outcome {
    /// The images' own variables that were read or have no purpose here.
    pub known_variables: Vec<String>,
    /// Those among them that have no effect.
    pub not_needed: Vec<String>,
    /// The file that Kafka would read, if the node has dealt with it.
    pub jaas_file: Option<PathBuf>,
    /// The default or the variable of Bitnami's image decides about client certificates.
    pub has_client_auth: bool,
    pub dropped: Vec<DroppedSetting>,
    pub warnings: Vec<String>,
}

struct Translation<'a> {
    settings: &'a mut Settings,
    environment: &'a BTreeMap<String, String>,
    image: Option<&'a Image>,
    choices: &'a Choices,
    /// With that of the controller.
    listeners: Vec<Listener>,
    outcome: Outcome,
}

/// # Errors
/// A file that a secured listener needs is unreadable or malformed, or the variables do not fit together.
pub(super) fn apply(
    settings: &mut Settings,
    environment: &BTreeMap<String, String>,
    image: Option<&Image>,
    choices: &Choices,
) -> Result<Outcome> {
    let listeners = settings.listeners();
    let mut translation = Translation { settings, environment, image, choices, listeners, outcome: Outcome::default() };

    // A listener's users come from the first of these steps that has any.
    translation.apply_jaas_file()?;
    translation.respell_jaas_keys();
    if choices.uses_variables {
        translation.apply_bitnami_users()?;
    }
    translation.check_unused_users();

    translation.apply_store_names()?;
    if choices.uses_variables {
        translation.apply_bitnami_stores()?;
    }
    translation.locate_stores()?;

    translation.skip_client_settings();
    translation.skip_unread_super_users();
    Ok(translation.outcome)
}

impl Translation<'_> {
    /// The names of the SASL listeners for clients.
    fn sasl_listeners(&self) -> Vec<String> {
        let listeners = self.listeners.iter().filter(|one| one.protocol.has_sasl() && !one.is_controller);
        listeners.map(|one| one.name.clone()).collect()
    }

    fn has_listener(&self, is_wanted: impl Fn(Protocol) -> bool) -> bool {
        self.listeners.iter().any(|one| is_wanted(one.protocol))
    }

    /// A variable turns the `_` or `-` in a listener's name into a dot, unless the user has doubled it.
    fn respell_jaas_keys(&mut self) {
        for listener in self.sasl_listeners() {
            let key = jaas_key(&listener, "plain");
            let with_dots = key.replace(['_', '-'], ".");
            if !self.settings.0.contains_key(&key)
                && let Some(value) = self.settings.0.remove(&with_dots)
            {
                self.settings.0.insert(key, value);
            }
        }
    }

    fn check_unused_users(&mut self) {
        if self.has_listener(Protocol::has_sasl) || !self.settings.has_role("broker") {
            return;
        }
        for (key, value) in self.settings.0.iter().filter(|(key, _)| key.ends_with("sasl.jaas.config")) {
            if jaas::users_in(value).is_ok_and(|users| !users.is_empty()) {
                self.outcome.dropped.push(DroppedSetting::new(&format!("the users in {key}"), NEEDS_SASL));
            }
        }
    }

    /// Kafka's brokers ignore these variables, most of which are for clients. They stay an error where they promise more than the listeners do.
    fn skip_client_settings(&mut self) {
        let (has_sasl, has_tls) = (self.has_listener(Protocol::has_sasl), self.has_listener(Protocol::has_tls));
        let protocol = ["KAFKA_SECURITY_PROTOCOL", "KAFKA_CFG_SECURITY_PROTOCOL"].map(|name| {
            let named = self.environment.get(name).map(|value| Protocol::of(&Properties::default(), value.trim()));
            named
                .is_some_and(|named| named != Protocol::Plaintext && self.has_listener(|own| own == named))
                .then_some(name)
        });
        let environment = self.environment;
        let is_met = |name: &&str| (has_sasl && matches_any(OF_SASL, name)) || (has_tls && matches_any(OF_TLS, name));
        for name in protocol.into_iter().flatten().chain(environment.keys().map(String::as_str).filter(is_met)) {
            self.skip_variable(name);
        }
    }

    /// Kafka reads `super.users` only for an authorizer, so files without one may have a malformed value.
    fn skip_unread_super_users(&mut self) {
        let key = "super.users";
        let is_malformed = Properties::parse(self.settings.value(key).map(|value| (key, value))).is_err();
        if is_malformed && !self.settings.0.keys().any(|key| key.starts_with("authorizer.")) {
            self.settings.0.remove(key);
            self.outcome.not_needed.push(key.to_owned());
        }
    }

    fn skip_variable(&mut self, name: &str) {
        if self.choices.uses_variables && self.environment.contains_key(name) {
            self.outcome.known_variables.push(name.to_owned());
            self.outcome.not_needed.push(name.to_owned());
        }
    }

    /// `path` as the image's scripts would see it.
    fn within_image(&self, path: &str) -> PathBuf {
        self.image.map_or_else(|| PathBuf::from(path), |image| image.path(path))
    }
}

/// `listener` and `mechanism` are in lower case.
fn jaas_key(listener: &str, mechanism: &str) -> String {
    format!("listener.name.{listener}.{mechanism}.sasl.jaas.config")
}

/// Without the white space around the text, which Kafka removes too.
/// `setting` names the file.
fn read_secret(setting: &str, path: &Path) -> Result<String> {
    let read = text_file::read(path).map_err(|error| unreadable(Path::new(&secret_file_name(path)), &error));
    Ok(read.map_err(|error| anyhow::anyhow!("{setting} must name a file with the secret: {error}"))?.trim().to_owned())
}

const MECHANISMS: &str = "sasl.enabled.mechanisms";

const NEEDS_SASL: &str =
    "no listener asks for a login, so map one to SASL_PLAINTEXT or SASL_SSL in listener.security.protocol.map";

const OF_SASL: &str =
    "KAFKA_*SASL_MECHANISM KAFKA_*SASL_INTER_BROKER_PROTOCOL KAFKA_*SASL_ENABLED KAFKA_CLIENT_LISTENER_NAME";
const OF_TLS: &str = "KAFKA_*SSL_ENABLED KAFKA_*SSL_ENABLED_MECHANISMS KAFKA_CLIENT_LISTENER_NAME";
