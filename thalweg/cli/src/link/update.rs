//! `thalweg link update`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::status::LinkStatus;
use thalweg_admin::link::{distribute_login, order};
use thalweg_admin::revert;
use thalweg_common::text::{last_argument, shell_word};
use thalweg_inspect::link::{LinkChanges, LinkOrder, LinkSettings, LinkSummary};

use super::settings::{Settings, local_config};
use crate::shared::connection::Connection;
use crate::shared::output::note;

#[derive(Debug, Args)]
#[command(mut_arg("command_config", local_config))]
pub(crate) struct Update {
    name: String,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    connection: Connection,
}

impl Update {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (changes, login) = (self.settings.changes()?, self.settings.login()?);
        if changes == LinkChanges::default() && login.is_none() {
            return Err(Failure::usage("name a setting to change; see `thalweg link update --help`"));
        }
        let client = self.connection.open().await?;
        let before = LinkStatus::fetch_from(&client.admin(), &client.metadata(), &self.name, &mut Vec::new()).await;
        let before = before.ok().and_then(|mut links| links.pop()).map(|status| status.link.settings);
        let link: LinkSummary =
            order(&client, &LinkOrder::Update { name: self.name, changes, login: login.clone() }).await?;
        let has_new_login = login.is_some();
        distribute_login(&client, &link, login).await?;
        self.settings.check_standby(&link)?;
        note(&format!("updated link {}", link.name));

        let flags = before.map(|before| former_flags(&before, &link.settings)).filter(|flags| !flags.is_empty());
        if let Some(line) = revert::note(flags.map(|flags| format!("link update{flags} {}", last_argument(&link.name))))
        {
            note(&format!("{line}{}", if has_new_login { ", with the former --source-config" } else { "" }));
        }
        Ok(())
    }
}

/// The flags that restore `before`. Each value follows `=`, because some flags would also take the next word.
fn former_flags(before: &LinkSettings, after: &LinkSettings) -> String {
    let values = |link: &LinkSettings| {
        [
            ("from", link.bootstrap.join(",")),
            ("topics", link.topics.join(",")),
            ("exclude-topics", link.excluded_topics.join(",")),
            ("groups", link.groups.join(",")),
            ("acls", link.copies_acls.to_string()),
            ("wide-acls", link.copies_wide_acls.to_string()),
            ("quotas", link.copies_quotas.to_string()),
            ("follow-trims", link.follows_trims.to_string()),
            ("standby", link.is_standby.to_string()),
            ("schemas", (!link.skips_schemas).to_string()),
            ("from-schema-registry", link.schema_registry_url.clone()),
        ]
    };
    let changed = values(before).into_iter().zip(values(after)).filter(|(before, after)| before != after);
    changed.map(|((name, value), _)| format!(" --{name}={}", shell_word(&value))).collect()
}
