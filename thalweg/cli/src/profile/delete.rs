//! `thalweg profile delete`.

use clap::Args;
use thalweg_admin::failure::Failure;

use crate::shared::confirm::Confirm;
use crate::shared::connection::profiles::{Profiles, profile_path};
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct Delete {
    name: String,
    #[command(flatten)]
    confirm: Confirm,
}

impl Delete {
    pub(crate) fn run(self) -> Result<(), Failure> {
        Profiles::read()?.find(Some(&self.name))?;
        self.confirm.ask_if_typed(&[format!("This deletes profile {} with its addresses and login.", self.name)])?;
        // The file may have changed during the question.
        let mut profiles = Profiles::read()?;
        profiles.profiles.remove(&self.name);
        profiles.current = profiles.current.filter(|name| *name != self.name);
        profiles.write(&profile_path()?)?;
        note(&format!("deleted profile {}", self.name));
        Ok(())
    }
}
