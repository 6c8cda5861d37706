//! The users in the JAAS file that a JVM option names, or that is mounted for Bitnami's image.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, ensure};
use thalweg_broker::config::jaas::{self, Module};
use thalweg_broker::config::kafka_keys::matches_any;
use thalweg_broker::config::security::Protocol;
use thalweg_common::text_file;

use super::{MECHANISMS, NEEDS_SASL, Translation, jaas_key};
use crate::node::config::kafka::image::Image;
use crate::node::config::kafka::security::DroppedSetting;
use crate::node::config::kafka::sources::unreadable;

impl Translation<'_> {
    /// As in Kafka, a listener's own `sasl.jaas.config` comes first, then its own section, and then `KafkaServer`.
    pub(super) fn apply_jaas_file(&mut self) -> Result<()> {
        let of_broker = files(self.environment, self.image, BROKER_VARIABLES).into_iter().next();
        let Some(path) = of_broker.filter(|_| self.choices.reads_logins) else { return Ok(()) };
        let mut listeners = self.sasl_listeners();
        if listeners.is_empty() && self.settings.has_role("broker") && !self.has_listener(Protocol::has_sasl) {
            return Ok(());
        }
        self.outcome.jaas_file = Some(path.clone());
        listeners.retain(|name| !self.settings.0.contains_key(&jaas_key(name, "plain")));
        if listeners.is_empty() {
            return Ok(());
        }

        let text = text_file::read(&path).map_err(|error| unreadable(&path, &error))?;
        if !text.contains("user_") {
            let offers_plain = |(key, value): (&String, &String)| key.ends_with(MECHANISMS) && value.contains("PLAIN");
            if self.settings.0.iter().any(offers_plain) {
                self.outcome.warnings.push(format!("{} lists no users for PLAIN", path.display()));
            }
            return Ok(());
        }
        let invalid = |cause: String| anyhow!("cannot use the JAAS file {}: {cause}", path.display());
        let sections = jaas::parse_file(&text).map_err(invalid)?;
        for listener in listeners {
            let Some(modules) = sections.get(&format!("{listener}.KafkaServer")).or(sections.get("KafkaServer")) else {
                let has_other_source = self.settings.0.keys().any(|key| key.ends_with("sasl.jaas.config"));
                if !has_other_source && sections.values().flatten().any(has_users) {
                    let what = format!("the users in {}, for the listener {listener}", path.display());
                    let remedy = format!("name their section KafkaServer or {listener}.KafkaServer");
                    self.outcome.dropped.push(DroppedSetting::new(&what, &remedy));
                }
                continue;
            };

            let users = jaas::users_of(modules).map_err(invalid)?;
            ensure!(
                !users.values().any(|password| password.expose().contains("${")),
                "a password in {} has ${{...}}, which Java replaces with a system property; write the password itself",
                path.display()
            );
            if users.is_empty() {
                self.outcome.warnings.push(format!(
                    "{} gives the listener {listener} no users: as in Kafka, only those of a PlainLoginModule count. \
                     Create SCRAM users with `thalweg user create` (docs/operate/access.md)",
                    path.display()
                ));
            } else {
                self.settings.0.insert(jaas_key(&listener, "plain"), jaas::value_of(&users));
            }
        }
        Ok(())
    }
}

/// The JAAS files besides `applied` that have users, or cannot be read. `is_enabled`: the node reads the broker's file.
pub(crate) fn unapplied_files(
    environment: &BTreeMap<String, String>,
    image: Option<&Image>,
    applied: Option<&Path>,
    is_enabled: bool,
) -> Vec<DroppedSetting> {
    let remedy = match applied {
        Some(path) => format!("move them to {}, which the node reads", path.display()),
        None if is_enabled && !files(environment, image, BROKER_VARIABLES).is_empty() => NEEDS_SASL.to_owned(),
        None => "name the file in KAFKA_OPTS, give the node a SASL listener and set THALWEG_KAFKA_ENV=true".to_owned(),
    };
    let may_have_users =
        |text: &str| jaas::parse_file(text).map_or(text.contains("user_"), |all| all.values().flatten().any(has_users));
    let finding = |path: PathBuf| match text_file::read(&path) {
        Ok(text) if !may_have_users(&text) => None,
        Ok(_) => Some(DroppedSetting::new(&format!("the users in {}", path.display()), &remedy)),
        Err(error) => Some(DroppedSetting::unreadable(&path, &error)),
    };
    let others = files(environment, image, "*").into_iter().filter(|path| Some(path.as_path()) != applied);
    others.filter_map(finding).collect()
}

/// The files that the variables matching `patterns` name, and then those of Bitnami's image. Kafka would read the first.
fn files(environment: &BTreeMap<String, String>, image: Option<&Image>, patterns: &str) -> Vec<PathBuf> {
    let mut variables: Vec<_> = environment.iter().filter(|(name, _)| matches_any(patterns, name)).collect();
    variables.sort_by_key(|(name, _)| *name != "KAFKA_OPTS");
    let named = variables.into_iter().flat_map(|(_, value)| jaas::files_in(value));

    let Some(image) = image else { return named.map(Path::to_owned).collect() };
    // Bitnami's image writes its own file if none is mounted.
    let is_generated = |path: &PathBuf| path.ends_with("kafka_jaas.conf") && image.is_absent_from_bitnami(path);
    named.map(|path| image.locate(path)).filter(|path| !is_generated(path)).chain(image.jaas_files()).collect()
}

fn has_users(module: &Module) -> bool {
    module.users().next().is_some()
}

/// The variables whose options reach the JVM of Kafka's broker.
const BROKER_VARIABLES: &str = "KAFKA_*OPTS EXTRA_ARGS JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS _JAVA_OPTIONS";
