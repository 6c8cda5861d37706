//! `thalweg security rotate-ca`. An interrupted step can be repeated.

use std::fs;

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, ValueEnum};

use super::Location;
use crate::shared::confirm::Confirm;
use crate::shared::security_dir::SecurityDir;

#[derive(Debug, Args)]
pub(crate) struct RotateCa {
    /// The step to take, in this order
    step: Step,
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    confirm: Confirm,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Step {
    /// Create a CA in DIR/next, unless one is there, and trust it too
    Add,
    /// Issue with the new CA; replaces ca.key and the certificates of admin and metrics
    Switch,
    /// Stop trusting the old CA, and delete its key
    Finish,
}

impl RotateCa {
    pub(crate) fn run(self) -> Result<String> {
        let dir = SecurityDir::at(&self.location.dir)?;
        let next = SecurityDir::at(&dir.file("next"))?;
        if !next.has("ca.pem") {
            dir.authority()?;
        }
        let _lock = dir.create_and_lock()?;
        let trusted = dir.read("ca.pem")?;
        let added = next.read("ca.pem").ok().filter(|new| trusted.contains(new));
        let command = |step| format!("thalweg security rotate-ca {step} --dir {}", dir.word(""));
        match (self.step, added) {
            (Step::Add, added) => {
                if added.is_none() {
                    next.create_and_lock()?;
                    next.load_or_create_authority()?;
                    dir.write("ca.pem", &format!("{}\n{}", trusted.trim_end(), next.read("ca.pem")?))?;
                }
                Ok(format!(
                    "ca.pem trusts both CAs. Copy it to every node and every client. Then run:\n  {}",
                    command("switch")
                ))
            }
            (Step::Switch | Step::Finish, None) => bail!("no rotation is in progress; run `{}`", command("add")),
            (Step::Switch, Some(new)) => {
                let authority = next.authority()?;
                if !next.has(PREVIOUS_KEY) {
                    next.write(PREVIOUS_KEY, &dir.read("ca.key")?)?;
                }
                dir.issue_own(&authority, |name| dir.has(&format!("{name}.pem")))?;
                dir.write("ca.pem", &format!("{new}\n{}", trusted.replace(&new, "")))?;
                dir.write("ca.key", &next.read("ca.key")?)?;
                Ok(format!(
                    "The new CA issues certificates. Copy ca.pem to every node. Replace ca.key only where you provided it; \
                     brokers do not need it.\nReissue the clients' \
                     certificates.\nWhen every node has logged its renewal, run:\n  {}",
                    command("finish")
                ))
            }
            (Step::Finish, Some(new)) => {
                if trusted != new && dir.read("ca.key")? != next.read("ca.key")? {
                    bail!("the old CA still issues certificates; run `{}` first", command("switch"));
                }
                let loss = "This deletes the old CA's key. The new ca.pem refuses the certificates that it has issued.";
                self.confirm.ask_if_typed(&[loss.to_owned()]).map_err(|failure| anyhow!("{}", failure.message()))?;
                dir.write("ca.pem", &new)?;
                for name in [PREVIOUS_KEY, "ca.key", "ca.pem"].into_iter().filter(|name| next.has(name)) {
                    fs::remove_file(next.file(name)).with_context(|| format!("cannot delete {}", next.word(name)))?;
                }
                // It stays if it holds other files.
                drop(fs::remove_dir(&next.path));
                Ok("ca.pem trusts only the new CA. Copy it to every node and every client.".to_owned())
            }
        }
    }
}

const PREVIOUS_KEY: &str = "previous-ca.key";
