//! The flag of the commands that judge a restart.

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct AcceptedOutage {
    /// Accept the outage of these topics if they have too few replicas to avoid it; comma-separated, or '*' for all
    #[arg(long = "accept-outage", value_name = "TOPICS", value_delimiter = ',')]
    pub topics: Vec<String>,
}
