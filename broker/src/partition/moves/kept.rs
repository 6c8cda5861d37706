//! A drain's moves of the logs of deleted topics. They are closed, so one round copies them. A crash may leave two equal ones, of
//! which an undeletion takes either.

use std::sync::Arc;
use std::time::Duration;

use thalweg_storage::{LogCopy, LogDir, OpenError};
use tracing::warn;

use super::mover::Mover;
use super::{change_futures, on_disks};
use crate::partition::disk::log_dirs::Kept;

pub(super) struct KeptMove {
    kept: Kept,
    target: Arc<LogDir>,
    copy: LogCopy,
}

impl Mover {
    /// Returns the pause before the next step; `None` if no such log waits.
    pub(super) async fn move_kept(&mut self) -> Option<Duration> {
        let Some(mut one) = self.kept.take() else {
            self.kept = self.begin_kept().await;
            return self.kept.as_ref().map(|_| Duration::ZERO);
        };
        let piece_bytes = match self.next_piece() {
            Ok(piece_bytes) => piece_bytes,
            Err(pause) => {
                self.kept = Some(one);
                return Some(pause);
            }
        };

        let (one, copied) = on_disks(&self.dirs, move |dirs| {
            let copied = one.copy.step(piece_bytes).and_then(|bytes| match one.copy.is_round_over() {
                true => dirs.replace_kept(&one.kept, &one.target, &one.copy).map(|()| bytes),
                false => Ok(bytes),
            });
            (one, copied)
        })
        .await;
        let pause = self.count_piece(copied.as_ref().map_or(0, |bytes| *bytes));
        match copied {
            Ok(_) if !one.copy.is_round_over() => self.kept = Some(one),
            Ok(_) => self.discard(one).await,
            Err(error) => {
                self.fail_kept(&one.kept, &error);
                self.discard(one).await;
            }
        }
        Some(pause)
    }

    /// Ends the move if its log is no longer kept, or no longer has to leave, or its target drains.
    pub(super) async fn end_obsolete_kept(&mut self) {
        let dirs = &self.dirs;
        let is_obsolete = |one: &mut KeptMove| {
            !dirs.is_draining(&one.kept.dir) || dirs.is_draining(one.target.path()) || !dirs.is_kept(&one.kept)
        };
        if let Some(one) = self.kept.take_if(is_obsolete) {
            self.discard(one).await;
        }
    }

    async fn begin_kept(&self) -> Option<KeptMove> {
        let draining = Vec::from_iter(self.dirs.paths().into_iter().filter(|path| self.dirs.is_draining(path)));
        if draining.is_empty() {
            return None;
        }
        let mut left = self.dirs.kept();
        left.retain(|kept| draining.contains(&kept.dir) && self.manager.moves.kept_failure(kept).is_none());
        let (kept, target, copy) = on_disks(&self.dirs, move |dirs| {
            let rooms = if left.is_empty() { Vec::new() } else { dirs.rooms() };
            let (target, kept) =
                left.into_iter().find_map(|kept| Some((dirs.choose(&rooms, kept.size_bytes)?, kept)))?;
            let copy = target.begin_kept_copy(dirs.at(&kept.dir)?, &kept.path, &kept.log);
            Some((kept, target, copy))
        })
        .await?;
        let copy = copy.inspect_err(|error| self.fail_kept(&kept, error)).ok()?;
        Some(KeptMove { kept, target, copy })
    }

    /// A log that was restored, purged or given up meanwhile has not failed.
    fn fail_kept(&self, kept: &Kept, error: &OpenError) {
        if self.dirs.is_kept(kept) {
            warn!(path = %kept.path.display(), %error, "the log of a deleted topic cannot leave its directory");
            self.manager.moves.failures.lock().insert((kept.log.topic_id, kept.log.partition), error.to_string());
        }
    }

    /// Removes the folder of the copy, unless that has taken the log's place. After an error the next start does so.
    async fn discard(&self, one: KeptMove) {
        let _ = change_futures(&self.dirs, &one.target, Vec::new(), vec![one.copy.path().to_owned()]).await;
    }
}
