//! `thalweg schema delete`.

use axum::http::Method;
use clap::Args;
use serde_json::Value;
use thalweg_admin::failure::Failure;
use thalweg_common::format;
use thalweg_common::text::shell_word;
use thalweg_schema_registry::client::Version;

use super::Target;
use crate::shared::confirm::Confirm;
use crate::shared::output::note;

#[derive(Debug, Args)]
#[command(
    after_help = "Without --permanent the deletion is soft: the versions are hidden, and their records stay readable."
)]
pub(crate) struct Delete {
    subject: String,
    /// Only this version: a number, or latest
    #[arg(long, alias = "schema-version")]
    version: Option<Version>,
    /// Also remove the schemas that no other version has; their records can never be decoded again
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    target: Target,
}

impl Delete {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let client = self.target.open().await?;
        // `latest` is resolved once, because it means another version after the soft deletion.
        let versions = match self.version {
            Some(Version::Latest) => vec![client.version(&self.subject, Version::Latest, false).await?.version],
            Some(version) => vec![client.version(&self.subject, version, self.permanent).await?.version],
            None => client.versions(&self.subject, self.permanent).await?,
        };
        let what = format!("version(s) {} of {}", format::list(&versions), shell_word(&self.subject));
        note(&match self.permanent {
            true => format!("This removes {what}. Records of a schema that no other version has become unreadable."),
            false => {
                format!("This hides {what}. Records stay readable, but serializers no longer find these versions.")
            }
        });
        self.confirm.ask()?;
        if self.version.is_none() && client.versions(&self.subject, self.permanent).await? != versions {
            return Err(Failure::failed("the subject's versions have changed meanwhile; nothing was deleted"));
        }
        let number = format::list(&versions);
        let mut path = vec!["subjects", &self.subject];
        if self.version.is_some() {
            path.extend(["versions", &number]);
        }
        match client.call::<Value>(Method::DELETE, &path, &[], None).await {
            // It is soft-deleted already.
            Err(error) if error.is_not_found() && self.permanent => {}
            result => drop(result?),
        }
        if self.permanent {
            let removed = client.call::<Value>(Method::DELETE, &path, &[("permanent", "true")], None).await;
            removed.map_err(|error| Failure::from(error).at("only the soft deletion is done"))?;
        }
        note(&format!("deleted {what}"));
        Ok(())
    }
}
