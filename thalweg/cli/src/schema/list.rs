//! `thalweg schema list`.

use std::collections::BTreeMap;

use axum::http::Method;
use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_common::format;
use thalweg_common::text::shell_word;
use thalweg_schema_registry::client::{Client, Error, SubjectVersion, Version};

use super::Target;
use crate::shared::output::{Output, Table, print_value};

#[derive(Debug, Args)]
pub(crate) struct List {
    /// List the versions of these subjects; --format wide lists those of all
    #[arg(value_name = "SUBJECT")]
    subjects: Vec<String>,
    /// Include what is soft-deleted
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    target: Target,
}

struct Row {
    found: SubjectVersion,
    is_deleted: bool,
}

impl List {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.target.open().await?;
        let mut subjects = self.subjects.clone();
        if subjects.is_empty() {
            subjects = client.subjects(self.deleted).await?;
            subjects.sort();
            if !self.output.format.is_wide() {
                return self.print_subjects(&subjects);
            }
            return self.print_versions(&self.all_rows(&client).await?);
        }
        let rows = stream::iter(&subjects).map(|subject| self.rows(&client, subject)).buffered(REQUESTS_IN_FLIGHT);
        self.print_versions(&rows.try_concat().await?)
    }

    async fn all_rows(&self, client: &Client) -> Result<Vec<Row>, Error> {
        let live = all_versions(client, false).await?;
        let all = if self.deleted { all_versions(client, true).await? } else { live.clone() };
        Ok(all.into_iter().map(|(key, found)| Row { found, is_deleted: !live.contains_key(&key) }).collect())
    }

    async fn rows(&self, client: &Client, subject: &str) -> Result<Vec<Row>, Error> {
        let versions = client.versions(subject, self.deleted).await?;
        let live = match self.deleted {
            true => match client.versions(subject, false).await {
                Err(error) if error.is_not_found() => Vec::new(),
                live => live?,
            },
            false => versions.clone(),
        };
        let mut rows = Vec::new();
        for version in versions {
            let mut found = client.version(subject, Version::Number(version), true).await?;
            found.definition.text = String::new();
            rows.push(Row { found, is_deleted: !live.contains(&version) });
        }
        Ok(rows)
    }

    fn print_subjects(&self, subjects: &[String]) -> Result<(), Failure> {
        if self.output.format.is_data() {
            return print_value(self.output.format, &subjects.iter().map(|name| json!({ "subject": name })).collect());
        }
        let mut table = Table::new(&["SUBJECT"]);
        subjects.iter().for_each(|subject| table.row(vec![shell_word(subject)]));
        table.print()
    }

    fn print_versions(&self, rows: &[Row]) -> Result<(), Failure> {
        if self.output.format.is_data() {
            let value = |Row { found, is_deleted }: &Row| {
                json!({
                    "subject": found.subject,
                    "version": found.version,
                    "id": found.id,
                    "type": found.definition.format,
                    "deleted": is_deleted,
                    "references": found.definition.references,
                })
            };
            return print_value(self.output.format, &rows.iter().map(value).collect());
        }
        let mut table = Table::new(&["SUBJECT", "VERSION", "ID", "TYPE", "REFERENCES"]);
        for Row { found, is_deleted } in rows {
            let references = found.definition.references.iter();
            table.row(vec![
                shell_word(&found.subject),
                format!("{}{}", found.version, if *is_deleted { " (deleted)" } else { "" }),
                found.id.to_string(),
                found.definition.format.to_string(),
                format::list(references.map(|reference| format!("{}:{}", reference.subject, reference.version))),
            ]);
        }
        table.print()
    }
}

/// By subject and version, without their texts. Some registries cut a page short, so only an empty one is the end.
async fn all_versions(client: &Client, with_deleted: bool) -> Result<BTreeMap<(String, i32), SubjectVersion>, Error> {
    let (mut all, mut offset) = (BTreeMap::new(), 0);
    loop {
        let [deleted, offset_text] = [with_deleted.to_string(), offset.to_string()];
        let query = [("deleted", deleted.as_str()), ("offset", offset_text.as_str()), ("limit", PAGE_VERSIONS)];
        let page: Vec<SubjectVersion> = client.call(Method::GET, &["schemas"], &query, None).await?;
        let known_count = all.len();
        offset += page.len();
        for mut found in page {
            found.definition.text = String::new();
            all.insert((found.subject.clone(), found.version), found);
        }
        if all.len() == known_count {
            return Ok(all);
        }
    }
}

const PAGE_VERSIONS: &str = "200";
const REQUESTS_IN_FLIGHT: usize = 8;
