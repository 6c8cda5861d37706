//! `thalweg schema import`.

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use thalweg_admin::failure::Failure;
use thalweg_common::format::grouped;
use thalweg_common::text::printable;
use thalweg_schema_registry::client::Client;
use thalweg_schema_registry::client::import::{self, Omission, Outcome, Plan};
use thalweg_security::Secret;

use super::Target;
use crate::shared::connection::credentials::properties::ClientProperties;
use crate::shared::connection::variable;
use crate::shared::output::{Output, note, print_line, print_value};
use crate::shared::registry_endpoint::Endpoint;
use crate::shared::stop::Stop;

#[derive(Debug, Args)]
#[command(
    after_help = "Copies ids, versions, references, soft deletions and compatibility levels. Changes nothing if an\n\
                        id or version has another meaning here. Run it again to copy new versions, or after a failure."
)]
pub(crate) struct Import {
    /// The URL of the registry to copy
    #[arg(long, value_name = "URL")]
    from: String,
    /// Log in to it as this user
    #[arg(long, value_name = "NAME")]
    from_user: Option<String>,
    /// File with that user's password [default: the variable THALWEG_SCHEMA_REGISTRY_FROM_PASSWORD]
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<PathBuf>,
    /// PEM file with its CA [default: the system's CAs]
    #[arg(long, value_name = "FILE")]
    from_ca: Option<PathBuf>,
    /// A properties file with its basic.auth.user.info and schema.registry.ssl settings
    #[arg(long, value_name = "FILE", value_parser = |path: &str| ClientProperties::read(path).map(Box::new))]
    from_config: Option<Box<ClientProperties>>,
    /// Only report what would be copied
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Leave this registry in IMPORT mode, so that it assigns no id that the source may assign too
    #[arg(long)]
    keep_import_mode: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    target: Target,
}

impl Import {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let import = import::Import::new(self.source()?, self.target.open().await?);
        let plan = with_progress(&import, "read", import.plan()).await?;
        let mut outcome = None;
        if plan.conflicts.is_empty() && !self.dry_run {
            if plan.was_importing() && !self.keep_import_mode {
                note("the registry or a subject is in IMPORT mode, and will be READWRITE after this import");
            }
            let mut stop = Stop::listen()?;
            let applied = import.apply(&plan, self.keep_import_mode, stop.asked());
            outcome = Some(with_progress(&import, "copied", applied).await);
        }
        let omissions: Vec<&Omission> =
            plan.omissions.iter().chain(outcome.iter().flat_map(|outcome| &outcome.omissions)).collect();
        let printed = self.print(&plan, outcome.as_ref(), &omissions);
        if !plan.conflicts.is_empty() {
            return Err(Failure::failed(format!(
                "nothing was changed, because of {} conflict(s); import into an empty registry, or remove what conflicts \
                 with `thalweg schema delete --permanent SUBJECT`",
                count(plan.conflicts.len())
            )));
        }
        outcome.as_ref().map_or(Ok(()), result_of)?;
        if omissions.iter().any(|omission| omission.is_schema) {
            return Err(Failure::failed("some schemas are left out, so their records cannot be decoded here"));
        }
        printed
    }

    /// The source never gets the cluster's login.
    fn source(&self) -> Result<Client, Failure> {
        let of_flags = Endpoint {
            urls: Some(self.from.clone()),
            user: self.from_user.clone(),
            password_file: self.from_password_file.clone(),
            ca: self.from_ca.clone(),
            ..Endpoint::default()
        };
        let of_file = self.from_config.as_deref().map(Endpoint::from_properties).transpose()?.unwrap_or_default();
        let of_variable = Endpoint { password: variable(PASSWORD_VARIABLE).map(Secret::new), ..Endpoint::default() };
        let endpoint = of_flags.or(Endpoint { urls: None, ..of_file }).or(of_variable);
        let remedy = format!("set {PASSWORD_VARIABLE}, or give --from-password-file");
        let options = endpoint.options(self.target.connection.request_timeout()?, &remedy)?;
        Client::new(&self.from, options).map_err(|error| Failure::usage(format!("--from: {error}")))
    }

    fn print(&self, plan: &Plan, outcome: Option<&Outcome>, omissions: &[&Omission]) -> Result<(), Failure> {
        let (copied, deleted, configured) = match outcome {
            Some(outcome) => (outcome.copied_count, outcome.deleted_count, outcome.config_count),
            None if plan.conflicts.is_empty() => (plan.copy_count(), plan.deletion_count(), plan.config_count()),
            None => (0, 0, 0),
        };
        if self.output.format.is_data() {
            let value = json!({
                "dry_run": self.dry_run,
                "copied": copied,
                "present": plan.present_count,
                "soft_deleted": deleted,
                "configured": configured,
                "conflicts": plan.conflicts,
                "left_out": omissions.iter().map(|omission| &omission.message).collect::<Vec<_>>(),
            });
            return print_value(self.output.format, &value);
        }
        for omission in omissions {
            print_line(&format!("left out: {}", printable(&omission.message)))?;
        }
        for conflict in &plan.conflicts {
            print_line(&format!("conflict: {}", printable(conflict)))?;
        }
        if !plan.conflicts.is_empty() {
            return Ok(());
        }
        print_line(&format!(
            "{}{} version(s) copied, {} already here, {} soft-deleted, {} setting(s) changed",
            if self.dry_run { "dry run: " } else { "" },
            count(copied),
            count(plan.present_count),
            count(deleted),
            count(configured)
        ))
    }
}

fn result_of(outcome: &Outcome) -> Result<(), Failure> {
    let incomplete = "the import is incomplete; run it again";
    let failure = match &outcome.error {
        Some(error) => Some(Failure::from(error.clone()).at(incomplete)),
        None => outcome.is_stopped.then(|| Failure::interrupted(incomplete)),
    };
    let Some(error) = &outcome.restore_error else { return failure.map_or(Ok(()), Err) };
    failure.iter().for_each(|failure| note(failure.message()));
    Err(Failure::from(error.clone())
        .at("the registry may still be in IMPORT mode; import again, or run `thalweg schema config --mode READWRITE`"))
}

async fn with_progress<T>(import: &import::Import, verb: &str, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, &mut work).await {
            Ok(result) => return result,
            Err(_) => note(&format!("{} version(s) {verb} so far", count(import.progress()))),
        }
    }
}

fn count(number: usize) -> String {
    grouped(number as u64)
}

const PASSWORD_VARIABLE: &str = "THALWEG_SCHEMA_REGISTRY_FROM_PASSWORD";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
