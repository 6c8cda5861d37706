//! The flags that change settings, and the table that shows them.

use clap::Args;
use thalweg_admin::configs::{ignored_warning, ignored_warnings, setting, untiered_warning};
use thalweg_admin::failure::Failure;
use thalweg_client::admin::{ConfigChange, ConfigEntry, ConfigSource};
use thalweg_common::values;

use super::output::{Table, note};

/// At least one change of a configuration.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Changes {
    /// Set a value, such as retention.ms=7d; may be repeated
    #[arg(short = 'c', long = "set", visible_aliases = ["config", "topic-config"], alias = "add-config", value_parser = setting, value_name = "KEY=VALUE")]
    set: Vec<(String, String)>,
    /// Reset a key to its default; may be repeated
    #[arg(long, aliases = ["delete", "delete-config"], value_name = "KEY")]
    unset: Vec<String>,
    /// Add to a list, such as cleanup.policy=compact; may be repeated
    #[arg(long, value_parser = list_item, value_name = "KEY=VALUE")]
    append: Vec<(String, String)>,
    /// Remove from a list; may be repeated
    #[arg(long, value_parser = list_item, value_name = "KEY=VALUE")]
    subtract: Vec<(String, String)>,
}

impl Changes {
    pub(crate) fn list(&self) -> Vec<ConfigChange> {
        let pair = |make: fn(String, String) -> ConfigChange| {
            move |(key, value): &(String, String)| make(key.clone(), value.clone())
        };
        let set = self.set.iter().map(pair(ConfigChange::Set));
        let unset = self.unset.iter().cloned().map(ConfigChange::Delete);
        let append = self.append.iter().map(pair(ConfigChange::Append));
        let subtract = self.subtract.iter().map(pair(ConfigChange::Subtract));
        set.chain(unset).chain(append).chain(subtract).collect()
    }
}

fn list_item(text: &str) -> Result<(String, String), String> {
    values::split_setting(text).map(|(key, value)| (key.to_owned(), value.to_owned()))
}

/// The settings as a table: all of them, or those that are not at their default.
pub(crate) fn print_configs(configs: &[ConfigEntry], all: bool) -> Result<(), Failure> {
    let mut table = Table::new(&["CONFIG", "VALUE", "SOURCE"]);
    let mut hidden_count = 0;
    for entry in configs {
        if !all && entry.source == ConfigSource::Default {
            hidden_count += 1;
            continue;
        }
        let absent = if entry.is_sensitive { "(hidden)" } else { "(not set)" };
        let value = entry.value.clone().unwrap_or_else(|| absent.to_owned());
        table.row(vec![entry.name.clone(), value, entry.source.name().to_owned()]);
    }
    if hidden_count > 0 {
        table.row(vec![format!("({hidden_count} at their default; -a shows them)")]);
    }
    table.print()?;
    for entry in configs {
        warn_if_ignored(&entry.name, entry.value.as_deref().unwrap_or_default());
    }
    untiered_warning(configs).iter().for_each(|warning| note(warning));
    Ok(())
}

pub(crate) fn warn_if_ignored(key: &str, value: &str) {
    ignored_warning(key, value).iter().for_each(|warning| note(warning));
}

pub(crate) fn warn_of_ignored_changes(changes: &[ConfigChange]) {
    ignored_warnings(changes).for_each(|warning| note(&warning));
}
