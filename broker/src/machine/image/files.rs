//! The properties of a broker's file of which the cluster has one value.

use thalweg_inspect::obstacles::OverruledSetting;
use thalweg_model::{MinIsr, NodeId, file_defaults, topic_config};

use super::{ConfigScope, Image};
use crate::config::keys;
use crate::config::properties::Properties;

impl Image {
    /// The value that counts as the one in this broker's file. For the keys of [`file_defaults`] that is the cluster's.
    pub(crate) fn file_value<'a>(&'a self, properties: &'a Properties, property: &str) -> Option<&'a str> {
        match file_defaults::key_of(property).filter(|_| self.has_safe_defaults()) {
            Some(key) => self.overrides(&ConfigScope::Files).get(key).map(String::as_str),
            None => properties.given(property),
        }
    }

    /// By topic key; empty below level 17.
    pub(super) fn topic_defaults_from_files(&self) -> impl Iterator<Item = (String, String)> {
        let stored = self.overrides(&ConfigScope::Files).iter().filter(|_| self.has_safe_defaults());
        stored.filter(|(key, _)| topic_config::key(key).is_some()).map(|(key, value)| (key.clone(), value.clone()))
    }

    /// The values in the file of broker `node` that differ from those in effect. An edit of them would otherwise go unnoticed.
    pub(crate) fn overruled_settings(&self, node: NodeId, properties: &Properties) -> Vec<OverruledSetting> {
        let set = |scope: ConfigScope, property: &str| self.overrides(&scope).get(property).map(String::as_str);
        let setting = |property: &str, in_file: &str, in_effect: &str| OverruledSetting {
            property: property.to_owned(),
            in_file: in_file.to_owned(),
            in_effect: in_effect.to_owned(),
        };

        let common = [MinIsr::KEY, keys::LOG_DURABILITY.name()].into_iter().filter_map(|property| {
            let unset = (property == MinIsr::KEY && self.has_safe_defaults()).then_some("no value");
            let (in_file, in_effect) =
                (properties.given(property)?, set(ConfigScope::BrokerDefault, property).or(unset)?);
            (!in_effect.eq_ignore_ascii_case(in_file)).then(|| setting(property, in_file, in_effect))
        });
        let of_retention = file_defaults::keys().filter_map(|(key, property)| {
            let in_file = properties.given(property)?;
            let dynamic = set(ConfigScope::Broker(node), property).or(set(ConfigScope::BrokerDefault, property));
            let in_effect = dynamic.or(self.file_value(properties, property)).unwrap_or(file_defaults::built_in(key));
            (!file_defaults::is_same(key, in_file, in_effect)).then(|| setting(property, in_file, in_effect))
        });
        common.chain(of_retention).collect()
    }
}
