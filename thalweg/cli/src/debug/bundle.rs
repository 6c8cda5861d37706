//! `thalweg debug bundle`.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use thalweg_admin::bundle::Bundle;
use thalweg_admin::failure::{Failure, FailureKind};
use thalweg_common::format::bytes;
use thalweg_common::redact::redact;
use thalweg_common::{file_argument, time};

use crate::shared::connection::coordinators::Connect;
use crate::shared::output::note;

#[derive(Debug, Args)]
#[command(
    after_help = "The file is JSON. It has the names of hosts, topics, groups and clients; read it before you share it.\n\
                        The exit code is 0 also if parts are missing, and 4 if no node responds."
)]
pub(crate) struct WriteBundle {
    /// A new file, or - for standard output [default: thalweg-debug-TIME.json]
    file: Option<PathBuf>,
    #[command(flatten)]
    connect: Connect,
}

impl WriteBundle {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let default = || format!("thalweg-debug-{}.json", time::format(time::now()).replace([':', '-'], "")).into();
        let path = self.file.clone().unwrap_or_else(default);
        let name = file_argument::output_name(&path);
        // Before the work, which can take minutes on a cluster that hangs.
        let is_piped = file_argument::is_dash(&path);
        let file = if is_piped { None } else { Some(create(&path)?) };
        let written = self.collect().await.and_then(|bundle| {
            let mut text = serde_json::to_vec_pretty(&bundle.redacted())?;
            text.push(b'\n');
            let written = file.map_or_else(|| file_argument::write_to_stdout(&text), |mut file| file.write_all(&text));
            written.map_err(|cause| Failure::from(cause).at(&name))?;
            bundle.missing.iter().for_each(|part| note(&format!("missing: {}", redact(part))));
            note(&format!(
                "wrote {name} ({}), with {} part(s) missing",
                bytes(text.len() as u64),
                bundle.missing.len()
            ));
            Ok(())
        });
        if written.is_err() && !is_piped {
            // The first failure is the one to report.
            let _ = fs::remove_file(&path);
        }
        written
    }

    async fn collect(&self) -> Result<Bundle, Failure> {
        let (mut bundle, tls) = (Bundle::default(), self.connect.admin_tls()?);
        match self.connect.connection.open().await {
            Ok(client) => bundle.add_brokers(&client.admin()).await,
            Err(failure) if failure.kind() == FailureKind::Usage => return Err(failure),
            Err(failure) => bundle.missing.push(format!("brokers: {}", failure.message())),
        }
        bundle.add_coordinators(&self.connect.coordinators, tls.as_ref()).await;
        if bundle.is_empty() {
            return Err(Failure::no_cluster(format!("nothing was collected: {}", bundle.missing.join("; "))));
        }
        Ok(bundle)
    }
}

fn create(path: &Path) -> Result<File, Failure> {
    File::options().write(true).create_new(true).mode(0o600).open(path).map_err(|cause| {
        let message = format!("cannot create {}: {cause}; name another file, or - for standard output", path.display());
        if cause.kind() == ErrorKind::AlreadyExists { Failure::usage(message) } else { Failure::failed(message) }
    })
}
