//! Shows the progress of moves between the log directories of a broker.

use std::time::{Duration, Instant};

use thalweg_admin::broker::obstacles::first_names;
use thalweg_admin::failure::Failure;
use thalweg_admin::rebalance::log_dirs;
use thalweg_client::admin::Admin;
use thalweg_inspect::log_dirs::{DirMove, DirReport};
use thalweg_model::NodeId;

use super::outage::read_with_retries;
use super::output::note;

/// Prints the progress until these moves have ended.
///
/// # Errors
/// Some of them were not made, or a broker does not respond for long.
pub(crate) async fn watch(admin: &Admin, moves: &[DirMove]) -> Result<(), Failure> {
    let mut missed = Vec::new();
    for (id, moves) in log_dirs::by_broker(moves) {
        let reports = follow(admin, id).await?;
        missed.extend(log_dirs::missed(admin, id, &moves, &reports).await?);
    }
    if missed.is_empty() {
        note("the moves between log directories are done; their old space is free within seconds");
        return Ok(());
    }
    let (count, names) = (missed.len(), first_names(&missed));
    Err(Failure::failed(format!(
        "{count} replica(s) did not move: {names}; `thalweg rebalance plan` shows what is left to do"
    )))
}

/// Prints the progress until the broker moves nothing any more. Returns its directories then.
pub(crate) async fn follow(admin: &Admin, id: i32) -> Result<Vec<DirReport>, Failure> {
    let (started, mut printed_at) = (Instant::now(), None::<Instant>);
    loop {
        let read = read_with_retries(|| thalweg_calls::log_dir_reports(admin, NodeId(id))).await;
        let read = read.map_err(|error| Failure::from(error).at("the moves continue without this command"))?;
        let dirs = read.unwrap_or_default();
        if !log_dirs::is_moving(&dirs) {
            return Ok(dirs);
        }
        if printed_at.is_none_or(|at| at.elapsed() >= PROGRESS_INTERVAL) {
            note(&log_dirs::progress(id, &dirs));
            printed_at = Some(Instant::now());
        }
        tokio::time::sleep((started.elapsed() / 4).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(2);
