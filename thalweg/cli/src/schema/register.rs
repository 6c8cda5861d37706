//! `thalweg schema register`.

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_common::text::{printable, shell_word};
use thalweg_schema_registry::client::Error;

use super::Target;
use super::file::SchemaFile;
use crate::shared::output::{Output, note, print_line, print_value};

#[derive(Debug, Args)]
pub(crate) struct Register {
    /// TOPIC-value or TOPIC-key, for the usual serializers
    subject: String,
    #[command(flatten)]
    file: SchemaFile,
    /// Sort everything whose order has no meaning, so that equivalent schemas share an id
    #[arg(long)]
    normalize: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    target: Target,
}

impl Register {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let definition = self.file.read()?;
        let client = self.target.open().await?;
        let subject = shell_word(&self.subject);
        let id = match client.register(&self.subject, &definition, self.normalize).await {
            Err(error @ Error::Refused { status: 409, .. }) => {
                let reasons = client.check(&self.subject, None, &definition).await.unwrap_or_default();
                if reasons.is_empty() {
                    return Err(error.into());
                }
                reasons.iter().for_each(|reason| note(&printable(reason)));
                return Err(Failure::failed(format!("subject {subject} refuses the schema as incompatible")));
            }
            result => result?,
        };
        // The user may lack the permission to read.
        let version = client.look_up(&self.subject, &definition, self.normalize).await.ok().map(|found| found.version);
        if self.output.format.is_data() {
            return print_value(self.output.format, &json!({ "subject": self.subject, "version": version, "id": id }));
        }
        if let Some(version) = version {
            note(&format!("the schema is version {version} of {subject}, with id {id}"));
        }
        print_line(&id.to_string())
    }
}
