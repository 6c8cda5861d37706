//! `thalweg log`: files on disk, without a node. Reads only, never repairs.

mod dump;
mod dump_json;
mod files;
mod segment;
mod verify;

use clap::Subcommand;
use thalweg_admin::failure::Failure;

#[derive(Debug, Subcommand)]
pub(crate) enum LogCommand {
    /// Print a .log, .index, .timeindex, .txnindex, .snapshot or checkpoint file
    Dump(dump::Dump),
    /// Check checksums, offsets and indexes of segments, partitions or whole log directories
    Verify(verify::Verify),
}

pub(crate) fn run(command: LogCommand) -> Result<(), Failure> {
    match command {
        LogCommand::Dump(verb) => verb.run(),
        LogCommand::Verify(verb) => verb.run(),
    }
}
