//! Makes an administrative check and its action one decision where they do not fit into one command.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;

use crate::error::ProposeError;

/// Each is held from a check until its action is applied. They guard no data, and no heartbeat or election waits for them.
#[derive(Default)]
pub(crate) struct Turns {
    /// For taking votes away. Taken before `placement`.
    pub voters: Arc<Mutex<()>>,
    /// For marks, plans and moves.
    pub placement: Arc<Mutex<()>>,
}

impl Turns {
    /// Runs `change` with both turns. Once begun, it goes on even if the caller hangs up.
    pub(crate) async fn alone<T: Send + 'static, E: From<ProposeError> + Send + 'static>(
        &self,
        change: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Result<T, E> {
        let turns = (Arc::clone(&self.voters).lock_owned().await, Arc::clone(&self.placement).lock_owned().await);
        // It also ends when Raft stops.
        let task = tokio::spawn(async move {
            let _turns = turns;
            tokio::time::timeout(CHANGE_TIMEOUT, change).await.ok()
        });
        task.await.ok().flatten().unwrap_or_else(|| Err(ProposeError::Unknown.into()))
    }
}

const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_change_keeps_its_turn_and_ends_although_its_caller_has_gone() {
        let (turns, (finish, finished)) = (Turns::default(), oneshot::channel::<()>());
        assert!(turns.alone(async move { Ok::<_, ProposeError>(finished.await) }).now_or_never().is_none());
        assert!(turns.voters.try_lock().is_err() && turns.placement.try_lock().is_err());
        finish.send(()).unwrap();
        assert_eq!(turns.alone(async { Ok::<_, ProposeError>(7) }).await, Ok(7));
    }
}
