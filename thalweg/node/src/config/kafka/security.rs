//! Finds the security settings that Kafka would apply and this node does not.

use std::io;
use std::path::Path;

use thalweg_broker::config::Properties;
use thalweg_broker::config::kafka_keys::matches_any;
use thalweg_broker::config::security::Protocol;

use super::image::MountedFile;
use super::layout::PROTOCOL_MAP;
use super::{Settings, Variables};
use crate::node::config::Listen;

/// Names the setting, and never its value.
#[derive(Clone, Debug)]
pub struct DroppedSetting {
    pub problem: String,
    pub remedy: String,
}

impl DroppedSetting {
    pub(super) fn new(what: &str, remedy: &str) -> DroppedSetting {
        DroppedSetting {
            problem: format!("Kafka's security settings are NOT APPLIED: {what}"),
            remedy: remedy.to_owned(),
        }
    }

    pub(super) fn unreadable(path: &Path, error: &io::Error) -> DroppedSetting {
        let what = format!("those in {}, which cannot be read ({error})", path.display());
        DroppedSetting::new(&what, "correct or remove the file, or set the service's `user:` to its owner")
    }
}

/// `applied` are the settings that the node uses.
pub(super) fn in_file(file: &MountedFile, applied: &Settings) -> Option<DroppedSetting> {
    let settings = match &file.settings {
        Ok(settings) => settings,
        Err(error) => return Some(DroppedSetting::unreadable(&file.path, error)),
    };
    let dropped = settings.0.iter().filter(|(key, value)| is_dropped(key, value, applied));
    let keys: Vec<&str> = dropped.map(|(key, _)| key.as_str()).collect();

    let path = file.path.display();
    let remedy = format!("set THALWEG_CONFIG={path} to apply the file, or remove it");
    (!keys.is_empty()).then(|| DroppedSetting::new(&format!("{} in {path}", keys.join(", ")), &remedy))
}

pub(super) fn in_variables(variables: &Variables, are_used: bool, applied: &Settings) -> Vec<DroppedSetting> {
    let dropped = variables.all.iter().filter(|one| is_dropped(&one.key, &one.value, applied));
    let (unknown, known): (Vec<String>, Vec<String>) =
        dropped.map(|one| one.name.clone()).partition(|name| variables.unknown.contains(name));
    let remedy = match are_used {
        true => "another variable sets the same property, so remove one of them",
        false => "set THALWEG_KAFKA_ENV=true to apply the variables, or false to do without them",
    };
    let groups = [(known, remedy), (unknown, "Thalweg has no such setting, so correct the name or remove it")];
    let groups = groups.into_iter().filter(|(names, _)| !names.is_empty());
    let mut findings: Vec<_> = groups.map(|(names, remedy)| DroppedSetting::new(&names.join(", "), remedy)).collect();

    for one in variables.all.iter().filter(|one| variables.unknown.contains(&one.name)) {
        if embedded_settings(&one.value).any(|(key, value)| is_dropped(key, value, applied)) {
            let remedy = "give each property a KAFKA_* variable of its own, or remove it";
            findings.push(DroppedSetting::new(&format!("those inside {}", one.name), remedy));
        }
    }
    findings
}

/// For a node that does not follow the default of Bitnami's image.
pub(super) fn in_bitnami_defaults(variables: &Variables, applied: &Settings) -> Option<DroppedSetting> {
    let has_tls = variables.names.iter().any(|name| matches_any("KAFKA_CFG_*SSL_KEYSTORE_LOCATION", name));
    let what = "client certificates, which Bitnami's image requires by default";
    (has_tls && !applied.0.keys().any(|key| key.ends_with("ssl.client.auth")))
        .then(|| DroppedSetting::new(what, "set KAFKA_CFG_SSL_CLIENT_AUTH to required or none"))
}

/// The properties in a variable's value. Confluent's image copies every line of a value to its file, and Bitnami's passes
/// `KAFKA_EXTRA_FLAGS` to Kafka.
fn embedded_settings(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let pairs = text.lines().flat_map(|line| line.split("--override")).filter_map(|part| {
        let (key, value) = part.trim_start_matches('=').split_once('=')?;
        Some((key.trim(), value.trim()))
    });
    // Neither JVM options nor comments are properties.
    pairs.filter(|(key, _)| !key.starts_with(['-', '#']))
}

/// `--listen` replaces all of Kafka's listeners, and a protocol belongs to a listener's name.
pub(super) fn in_replaced_listeners(applied: &Settings, flags: &[Listen]) -> Option<DroppedSetting> {
    // The caller reports an invalid map.
    let protocols = Properties::parse(applied.value(PROTOCOL_MAP).map(|map| (PROTOCOL_MAP, map))).ok()?;
    let is_open = |name: &str| Protocol::of(&protocols, &name.to_ascii_uppercase()) == Protocol::Plaintext;
    if !flags.iter().any(|flag| is_open(flag.name.as_deref().unwrap_or("PLAINTEXT"))) {
        return None;
    }

    let is_kept =
        |name: &str| flags.iter().any(|flag| flag.name.as_deref().unwrap_or("PLAINTEXT").eq_ignore_ascii_case(name));
    let listeners = applied.list("listeners").chain(applied.list("advertised.listeners"));
    let (name, _) =
        listeners.filter_map(|one| one.split_once("://")).find(|&(name, _)| !is_open(name) && !is_kept(name))?;
    let remedy = format!("remove --listen (THALWEG_LISTEN), or list {name}://ADDRESS:PORT in it");
    Some(DroppedSetting::new(&format!("those of the listener {name}, which --listen replaces"), &remedy))
}

pub(super) fn is_wanted(settings: &Settings) -> bool {
    settings.0.iter().any(|(key, value)| asks_for_security(key, value))
}

fn is_dropped(key: &str, value: &str, applied: &Settings) -> bool {
    applied.value(key) != Some(value) && asks_for_security(key, value)
}

/// `key` may be unknown, or mistyped.
fn asks_for_security(key: &str, value: &str) -> bool {
    let value = &*value.to_ascii_lowercase().replace(' ', "");
    let mut items = value.split(',');
    if key.starts_with("zookeeper.") || ["", "none", "false", "no", "plaintext"].contains(&value) {
        false
    } else if key.contains("protocol.map") {
        // Kafka's default maps each protocol to itself.
        items.filter_map(|item| item.split_once(':')).any(|(name, protocol)| ![name, "plaintext"].contains(&protocol))
    } else if value.contains("://") && key.contains("listener") && !key.starts_with("listener.name.") {
        items.any(|item| matches_any("ssl:* sasl_*", item))
    } else {
        key.split(['.', '_', '-']).any(|word| matches_any(WORDS, word))
    }
}

const WORDS: &str = "acl acls auth* certificate* jaas kerberos keystore oauth* password* sasl scram security ssl tls \
                     truststore users";
