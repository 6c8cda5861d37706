//! `thalweg health`: whether the node on this machine serves, for supervisors and health probes.

use std::net::SocketAddr;

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_world::net::own_address;

use crate::shared::output::print_line;
use crate::shared::own_node::{HTTP, ask, split};

#[derive(Debug, Args)]
#[command(after_help = "The exit code is 0 once the node serves requests and has caught up after its start.")]
pub(crate) struct Health {
    /// The node's HTTP address; a wildcard address means this machine
    #[arg(long, env = "THALWEG_HTTP", default_value = HTTP)]
    http: SocketAddr,
    /// Check only that the process responds, even during recovery
    #[arg(long)]
    live: bool,
}

impl Health {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let page = if self.live { "/health/live" } else { "/health/ready" };
        let address = own_address(self.http);
        let answer = ask(address, page).map_err(|error| {
            Failure::no_cluster(format!("no node answers at http://{address}: {error}; see --http, and the node's log"))
        })?;
        match split(&answer) {
            Some((200, body)) => print_line(body.trim()),
            Some((_, body)) => Err(Failure::failed(body.trim().to_owned())),
            None => Err(Failure::failed(format!("the server at http://{address} is not a Thalweg node"))),
        }
    }
}
