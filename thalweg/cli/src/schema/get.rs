//! `thalweg schema get`.

use std::io::{self, IsTerminal, Write};

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_common::text::shell_word;
use thalweg_schema_registry::client::Version;

use super::Target;
use crate::shared::output::{Output, note, print_line, print_value, stdout};

#[derive(Debug, Args)]
pub(crate) struct Get {
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// A number, or latest
    #[arg(long, alias = "schema-version", default_value = "latest")]
    version: Version,
    /// The schema with this id, instead of a subject's
    #[arg(long, conflicts_with_all = ["subject", "version", "deleted"], value_parser = clap::value_parser!(i32).range(0..))]
    id: Option<i32>,
    /// Also find a soft-deleted version
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    target: Target,
}

impl Get {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.target.open().await?;
        let (id, version, definition) = match self.id {
            Some(id) => (id, None, client.schema(id).await?),
            None => {
                let found =
                    client.version(self.subject.as_deref().unwrap_or_default(), self.version, self.deleted).await?;
                (found.id, Some(found.version), found.definition)
            }
        };
        if self.output.format.is_data() {
            let value = json!({
                "subject": self.subject,
                "version": version,
                "id": id,
                "type": definition.format,
                "references": definition.references,
                "schema": definition.text,
            });
            return print_value(self.output.format, &value);
        }
        let version = version.map(|version| format!("version {version}, ")).unwrap_or_default();
        note(&format!("{version}id {id}, {}", definition.format));
        for reference in &definition.references {
            let word = format!("{}={}:{}", reference.name, reference.subject, reference.version);
            note(&format!("--reference {}", shell_word(&word)));
        }
        let text = definition.text.trim_end_matches('\n');
        if io::stdout().is_terminal() {
            return print_line(&text.replace("\r\n", "\n").replace('\t', "    "));
        }
        Ok(writeln!(stdout(), "{text}")?)
    }
}
