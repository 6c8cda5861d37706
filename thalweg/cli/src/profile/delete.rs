//! `thalweg profile delete`.

use clap::Args;
use thalweg_admin::failure::Failure;

use crate::shared::connection::profiles::{Profiles, profile_path};
use crate::shared::output::note;

#[derive(Debug, Args)]
pub struct Delete {
    name: String,
}

impl Delete {
    pub fn run(self) -> Result<(), Failure> {
        let mut profiles = Profiles::read()?;
        profiles.find(Some(&self.name))?;
        profiles.profiles.remove(&self.name);
        profiles.current = profiles.current.filter(|name| *name != self.name);
        profiles.write(&profile_path()?)?;
        note(&format!("deleted profile {}", self.name));
        Ok(())
    }
}
