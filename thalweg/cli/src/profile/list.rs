//! `thalweg profile list`.

use clap::Args;
use thalweg_admin::failure::Failure;

use crate::shared::connection::profiles::Profiles;
use crate::shared::output::{Output, Table, print_value};

#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    output: Output,
}

impl List {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let profiles = Profiles::read()?;
        if self.output.format.is_data() {
            let entries = profiles.profiles.keys().map(|name| profiles.value(name)).collect();
            return print_value(self.output.format, &entries);
        }
        let mut table = Table::new(&["", "PROFILE", "BROKERS", "TIMEOUT"]);
        for (name, profile) in &profiles.profiles {
            let mark = if profiles.current.as_ref() == Some(name) { "*" } else { "" };
            let timeout = profile.timeout.map_or("-".to_owned(), |timeout| format!("{timeout} s"));
            table.row(vec![mark.to_owned(), name.clone(), profile.brokers.clone(), timeout]);
        }
        table.print()
    }
}
