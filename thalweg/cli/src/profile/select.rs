//! `thalweg profile use`.

use clap::Args;
use thalweg_admin::failure::Failure;

use crate::shared::connection::profiles::{Profiles, profile_path};
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct Use {
    name: String,
}

impl Use {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let mut profiles = Profiles::read()?;
        profiles.find(Some(&self.name))?;
        profiles.current = Some(self.name.clone());
        profiles.write(&profile_path()?)?;
        note(&format!("profile {} is in use now", self.name));
        Ok(())
    }
}
