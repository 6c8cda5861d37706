//! Commits a round. The catalog's answer decides nothing: it can be lost, and some catalogs accept two commits and keep one.

use thalweg_admin::failure::Failure;
use thalweg_common::time;
use thalweg_iceberg::history::stored;
use thalweg_iceberg::{Append, Catalog, Error, Metadata};
use thalweg_model::Backoff;

use super::of_table;
use crate::export::table_columns::PROPERTY;

/// `base` is the table that the round began with. Returns `false` if the table has changed so that the files do not fit.
///
/// No file is deleted after a failure, because the catalog may still apply the commit.
pub(super) async fn commit(catalog: &Catalog, base: &Metadata, append: &Append) -> Result<bool, Failure> {
    let lost = Error::Unavailable("the catalog accepts the commit, but the table does not show it".to_owned());
    let (mut error, mut tried_on) = (lost.clone(), None);
    for attempt in 0..=ATTEMPTS {
        if attempt > 1 {
            tokio::time::sleep(Backoff::from_millis(120, 8_000).wait(attempt - 2, rand::random())).await;
        }
        let table = match catalog.load().await {
            Err(cause @ Error::Unavailable(_)) => {
                error = cause;
                continue;
            }
            table => table.map_err(of_table)?,
        };
        let Some(table) = table else { return Ok(false) };
        if table.metadata.has_snapshot(append.snapshot_id) {
            return Ok(true);
        }
        if !fits(base, &table.metadata) {
            return Ok(false);
        }
        // Some catalogs call a commit invalid if another branch has taken its sequence number.
        let number = table.metadata.last_sequence_number;
        let is_unchanged = tried_on.replace(number) == Some(number);
        if attempt == ATTEMPTS || (is_unchanged && matches!(error, Error::Unusable(_))) {
            break;
        }
        error = catalog.commit(&table, append, time::now().0).await.err().unwrap_or_else(|| lost.clone());
    }
    Err(of_table(error))
}

/// Whether files that were written for `base` continue `table`, as after another engine's delete or compaction.
fn fits(base: &Metadata, table: &Metadata) -> bool {
    let ids = |table: &Metadata| (table.current_schema_id, table.last_column_id, table.default_spec_id);
    table.table_uuid == base.table_uuid
        && stored(table) == stored(base)
        && ids(table) == ids(base)
        && table.properties.get(PROPERTY) == base.properties.get(PROPERTY)
}

const ATTEMPTS: u32 = 8;
