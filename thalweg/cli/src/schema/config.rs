//! `thalweg schema config`.

use axum::http::Method;
use clap::Args;
use serde_json::{Value, json};
use thalweg_admin::failure::Failure;
use thalweg_admin::revert;
use thalweg_common::text::last_argument;
use thalweg_schema_registry::client::{Client, Error};

use super::Target;
use crate::shared::output::{Output, Table, note, print_value};

#[derive(Debug, Args)]
pub(crate) struct Config {
    /// [default: the whole registry]
    subject: Option<String>,
    /// Set the level; default removes the setting
    #[arg(long, alias = "level", value_name = "LEVEL", ignore_case = true, value_parser = LEVELS)]
    compatibility: Option<String>,
    /// Set the mode; default removes the setting
    #[arg(long, ignore_case = true, value_parser = MODES)]
    mode: Option<String>,
    /// Set the mode IMPORT although there are schemas
    #[arg(long, requires = "mode")]
    force: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    target: Target,
}

/// A setting in the REST API.
struct Setting {
    route: &'static str,
    /// The field of a request.
    name: &'static str,
    response_field: &'static str,
    default: &'static str,
}

impl Config {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.target.open().await?;
        let mut changes = [(&LEVEL, &self.compatibility), (&MODE, &self.mode)];
        // READONLY also refuses a change of the level.
        if !self.mode.as_ref().is_some_and(|mode| mode.eq_ignore_ascii_case("READONLY")) {
            changes.reverse();
        }
        let mut former_flags = String::new();
        for (setting, value) in changes {
            let Some(value) = value else { continue };
            let before = read(&client, setting, self.subject.as_deref()).await;
            self.change(&client, setting, value).await?;
            if let Ok(before) = before.as_ref().map(|before| before.as_deref().unwrap_or("default"))
                && !before.eq_ignore_ascii_case(value)
            {
                former_flags += &revert::flag(setting.name, before);
                former_flags += if before == "IMPORT" { " --force" } else { "" };
            }
        }
        let subject = self.subject.as_deref().map(|name| format!(" {}", last_argument(name))).unwrap_or_default();
        let way_back = (!former_flags.is_empty()).then(|| format!("schema config{former_flags}{subject}"));
        revert::note(way_back).iter().for_each(|line| note(line));

        let mut rows = Vec::new();
        for setting in [&LEVEL, &MODE] {
            let own = read(&client, setting, self.subject.as_deref()).await?;
            let source = if own.is_some() && self.subject.is_some() { "subject" } else { "registry" };
            let value = if own.is_some() { own } else { read(&client, setting, None).await? };
            rows.push([setting.name, value.as_deref().unwrap_or(setting.default), source].map(str::to_owned));
        }
        if self.output.format.is_data() {
            let value = |[key, value, source]: &[String; 3]| json!({ "key": key, "value": value, "source": source });
            return print_value(self.output.format, &rows.iter().map(value).collect());
        }
        let mut table = Table::new(&["KEY", "VALUE", "SOURCE"]);
        rows.into_iter().for_each(|row| table.row(row.into()));
        table.print()
    }

    async fn change(&self, client: &Client, setting: &Setting, value: &str) -> Result<(), Error> {
        let path: Vec<&str> = [setting.route].into_iter().chain(self.subject.as_deref()).collect();
        let is_default = value.eq_ignore_ascii_case("default");
        if is_default && self.subject.is_some() {
            return match client.call::<Value>(Method::DELETE, &path, &[], None).await {
                Err(error) if !error.is_not_found() => Err(error),
                _ => Ok(()),
            };
        }
        let value = if is_default { setting.default } else { value };
        let body = json!({ setting.name: value.to_ascii_uppercase() });
        let query: &[(&str, &str)] = if self.force { &[("force", "true")] } else { &[] };
        match client.call::<Value>(Method::PUT, &path, query, Some(&body)).await {
            Err(Error::Refused { status, code, message }) => {
                Err(Error::Refused { status, code, message: message.replace("force=true", "--force") })
            }
            result => result.map(drop),
        }
    }
}

/// `None` if the subject has no value of its own.
async fn read(client: &Client, setting: &Setting, subject: Option<&str>) -> Result<Option<String>, Error> {
    let path: Vec<&str> = [setting.route].into_iter().chain(subject).collect();
    match client.call::<Value>(Method::GET, &path, &[], None).await {
        Err(error) if error.is_not_found() => Ok(None),
        body => Ok(body?[setting.response_field].as_str().map(str::to_owned)),
    }
}

const LEVEL: Setting =
    Setting { route: "config", name: "compatibility", response_field: "compatibilityLevel", default: "BACKWARD" };
const MODE: Setting = Setting { route: "mode", name: "mode", response_field: "mode", default: "READWRITE" };
const LEVELS: [&str; 8] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "default"];
const MODES: [&str; 4] = ["READWRITE", "READONLY", "IMPORT", "default"];
