//! `thalweg profile show`.

use clap::Args;
use thalweg_admin::failure::Failure;

use crate::shared::connection::profiles::Profiles;
use crate::shared::output::{Output, Table, print_value};

#[derive(Debug, Args)]
pub(crate) struct Show {
    /// The profile [default: the current one]
    name: Option<String>,
    #[command(flatten)]
    output: Output,
}

impl Show {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let profiles = Profiles::read()?;
        let Some((name, profile)) = profiles.find(self.name.as_deref())? else {
            return Err(Failure::not_found("no profile is in use; see `thalweg profile create --help`"));
        };
        if self.output.format.is_data() {
            return print_value(self.output.format, &profiles.value(name));
        }
        let mut table = Table::new(&["PROFILE", name]);
        table.row(vec!["brokers".into(), profile.brokers.clone()]);
        table.row(vec!["timeout".into(), profile.timeout.map_or("-".to_owned(), |timeout| format!("{timeout} s"))]);
        if let Some(flags) = profile.security_flags() {
            table.row(vec!["security".into(), flags]);
        }
        table.row(vec!["in use".into(), if profiles.is_current(name) { "yes" } else { "no" }.into()]);
        table.print()
    }
}
