//! `thalweg broker strays`.

use clap::Args;
use serde_json::json;
use thalweg_admin::broker::live_broker;
use thalweg_admin::failure::Failure;
use thalweg_common::format::bytes;
use thalweg_common::text::shell_word;
use thalweg_inspect::health::Stray;
use thalweg_model::NodeId;

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::{Output, Table, note, print_value};

#[derive(Debug, Args)]
#[command(after_help = "A broker sets a log aside when the coordinators do not know its topic, as after a restore,\n\
                        or when another copy replaces it. It never deletes such a log by itself.")]
pub(crate) struct Strays {
    #[arg(value_name = "BROKER")]
    id: i32,
    /// Permanently delete these, by the names in the list
    #[arg(long, value_name = "NAMES", value_delimiter = ',', allow_hyphen_values = true)]
    delete: Vec<String>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Strays {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.open().await?;
        let (id, admin) = (live_broker(&client, NodeId(self.id))?, client.admin());
        let unsupported = || Failure::failed(format!("broker {id} is not Thalweg, or too old to list stray logs"));
        let strays = admin.broker_health(id).await?.ok_or_else(unsupported)?.strays;
        if self.delete.is_empty() {
            return self.show(&strays);
        }
        if let Some(name) = self.delete.iter().find(|name| strays.iter().all(|stray| stray.name != **name)) {
            let list = self.connection.commands().line(&format!("broker strays {id}"));
            return Err(Failure::not_found(format!(
                "broker {id} has no stray log {name}; nothing was deleted, see {list}"
            )));
        }
        let chosen = strays.iter().filter(|stray| self.delete.contains(&stray.name));
        let loss = |stray: &Stray| format!("This deletes the records in {} ({}).", stray.name, bytes(stray.size_bytes));
        self.confirm.ask_if_typed(&chosen.clone().map(loss).collect::<Vec<_>>())?;
        for stray in chosen {
            admin.delete_stray(id, &stray.name).await?;
            note(&format!("deleted {} ({})", stray.name, bytes(stray.size_bytes)));
        }
        Ok(())
    }

    fn show(&self, strays: &[Stray]) -> Result<(), Failure> {
        if self.output.format.is_data() {
            return print_value(self.output.format, &json!(strays));
        }
        let mut table = Table::new(&["LOG-DIR", "NAME", "SIZE"]);
        for stray in strays {
            table.row(vec![stray.log_dir.clone(), stray.name.clone(), bytes(stray.size_bytes)]);
        }
        table.print()?;
        if !strays.is_empty() {
            let names: Vec<&str> = strays.iter().take(NAMED_MAX).map(|stray| stray.name.as_str()).collect();
            let words = format!("broker strays {} --delete {}", self.id, shell_word(&names.join(",")));
            let delete = self.connection.commands().line(&words);
            note(&format!(
                "if their records are not needed, this deletes {} of them permanently: {delete}",
                names.len()
            ));
        }
        Ok(())
    }
}

/// Keeps the suggested argument below Linux's limit of 128 KiB.
const NAMED_MAX: usize = 400;
