//! `thalweg security`: a cluster's CA, its certificates and its first administrator.

mod init;
mod issue;
mod reset_password;
mod revoke;
mod rotate;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum SecurityCommand {
    /// Create a CA, an administrator, node configurations, client settings and a profile
    ///
    /// Existing files are kept. To use your own CA, first put ca.pem and ca.key into the directory. To secure a running cluster,
    /// follow docs/operate/security.md in the manual.
    Init(init::Init),
    /// Issue a certificate for a client, an administrator or a node
    Issue(issue::Issue),
    /// Replace the CA in three steps, without a restart
    RotateCa(rotate::RotateCa),
    /// Lock out a broker or an administrator
    Revoke(Box<revoke::Revoke>),
    /// Set a user's password without logging in; a random one is printed unless you give one
    ///
    /// This is the way back when no administrator can log in. It creates the user if necessary. It uses the gRPC port, so give
    /// --coordinators. With node identity it needs an administrator's certificate or the CA key.
    ResetPassword(Box<reset_password::ResetPassword>),
}

#[derive(Debug, Args)]
struct Location {
    /// The directory with the CA
    #[arg(long, default_value = "./thalweg-security")]
    dir: PathBuf,
}

pub(crate) async fn run(command: SecurityCommand) -> Result<(), Failure> {
    let report = match command {
        SecurityCommand::Init(verb) => verb.run(),
        SecurityCommand::Issue(verb) => verb.run(),
        SecurityCommand::RotateCa(verb) => verb.run(),
        SecurityCommand::Revoke(verb) => return verb.run().await,
        SecurityCommand::ResetPassword(verb) => return verb.run().await,
    };
    report
        .map_err(|error| Failure::failed(format!("{error:#}")))?
        .lines()
        .try_for_each(crate::shared::output::print_line)
}

fn parse_host(text: &str) -> Result<String, String> {
    let parsed = tokio_rustls::rustls::pki_types::ServerName::try_from(text);
    parsed.map(|_| text.to_owned()).map_err(|_| "expected a host name or an IP address, without a port".to_owned())
}
