//! `thalweg schema check`.

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_common::text::{printable, shell_word};
use thalweg_schema_registry::client::{Resolver, Version};

use super::Target;
use super::file::SchemaFile;
use crate::shared::output::{Output, note, print_line, print_value};

#[derive(Debug, Args)]
#[command(after_help = "Prints each field that breaks a rule, and then exits with 1. Registers nothing.")]
pub(crate) struct Check {
    subject: String,
    #[command(flatten)]
    file: SchemaFile,
    /// Compare only with this version [default: those that the subject's level names]
    #[arg(long, alias = "schema-version")]
    version: Option<Version>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    target: Target,
}

impl Check {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let definition = self.file.read()?;
        let client = self.target.open().await?;
        let subject = shell_word(&self.subject);
        let is_new = match client.versions(&self.subject, false).await {
            Err(error) if error.is_not_found() && self.version.is_none() => true,
            versions => versions?.is_empty(),
        };
        let reasons = if is_new {
            // Registries differ in their answer for a missing subject.
            Resolver::new(client.clone()).parse(&definition).await?;
            Vec::new()
        } else {
            client.check(&self.subject, self.version, &definition).await?
        };
        let level = client.compatibility(Some(&self.subject)).await.ok();
        if self.output.format.is_data() {
            let value = json!({ "subject": self.subject, "compatibility": level, "compatible": reasons.is_empty(), "reasons": reasons });
            print_value(self.output.format, &value)?;
        } else {
            // A closed pipe must not hide the verdict.
            let _ = reasons.iter().try_for_each(|reason| print_line(&printable(reason)));
        }
        let level = level.map(|level| format!(" ({})", printable(&level))).unwrap_or_default();
        if !reasons.is_empty() {
            return Err(Failure::failed(format!("the schema is incompatible with subject {subject}{level}")));
        }
        note(&match is_new {
            true => format!("the schema is valid; subject {subject} has no version to compare it with"),
            false => format!("the schema is compatible with subject {subject}{level}"),
        });
        Ok(())
    }
}
