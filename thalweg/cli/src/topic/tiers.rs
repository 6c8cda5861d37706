//! The table of a tiered topic, for `describe` and `why-kept`.

use thalweg_admin::failure::Failure;
use thalweg_admin::topic::tiers::Tiers;
use thalweg_common::format::bytes;
use thalweg_common::time::span;
use thalweg_inspect::tiering::PartitionTier;

use crate::shared::output::{Table, print_line};

/// Prints nothing for a topic that is not tiered.
pub(super) fn print_tiers(tiers: &Tiers) -> Result<(), Failure> {
    if tiers.0.is_empty() {
        return Ok(());
    }
    let mut table =
        Table::new(&["PARTITION", "LOCAL-START", "UPLOADED-END", "ON-DISK", "IN-BUCKET", "PENDING", "UPLOADS"]);
    for tier in tiers.0.values() {
        table.row(row(tier));
    }
    print_line("")?;
    table.print()
}

fn row(tier: &PartitionTier) -> Vec<String> {
    let waited = tier.pending_ms.map_or_else(String::new, |ms| format!(" for {}", span(ms)));
    vec![
        tier.partition.to_string(),
        tier.local_start_offset.to_string(),
        tier.uploaded_end_offset.map_or("-".to_owned(), |offset| offset.to_string()),
        bytes(tier.local_bytes),
        bytes(tier.bucket_bytes) + if tier.is_backup { " (backup)" } else { "" },
        bytes(tier.pending_bytes) + &waited,
        tier.state.name().to_owned(),
    ]
}
