//! Tries several ways to one goal, so that a silent one delays the others only briefly.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

/// The first success. Starts `attempts` in order: the next one when one has failed, or when the latest has run for `head_start`.
///
/// A slow attempt goes on beside the later ones. The losers are dropped, so an attempt must change nothing.
///
/// # Errors
/// Those of all attempts, in the order of `attempts`.
pub async fn first_success<T, E, F>(attempts: Vec<F>, head_start: Duration) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>>,
{
    let mut waiting = attempts.into_iter().map(Box::pin).enumerate();
    let mut running: Vec<(usize, Pin<Box<F>>)> = Vec::new();
    let mut errors: Vec<(usize, E)> = Vec::new();
    loop {
        running.extend(waiting.next());
        if running.is_empty() {
            errors.sort_by_key(|(rank, _)| *rank);
            return Err(errors.into_iter().map(|(_, error)| error).collect());
        }

        let any_end = poll_fn(|cx| {
            let mut polls = running
                .iter_mut()
                .enumerate()
                .map(|(index, (_, attempt))| attempt.as_mut().poll(cx).map(|result| (index, result)));
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        let ended =
            if waiting.len() == 0 { Ok(any_end.await) } else { tokio::time::timeout(head_start, any_end).await };
        match ended {
            Ok((_, Ok(value))) => return Ok(value),
            Ok((index, Err(error))) => errors.push((running.remove(index).0, error)),
            Err(_) => {}
        }
    }
}

/// For an attempt that includes TLS, a login and a first answer.
pub const HANDSHAKE_HEAD_START: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    const NEVER_MS: u64 = 86_400_000;

    async fn race(head_start_ms: u64, attempts: &[(u64, Result<u8, u8>)]) -> Result<u8, Vec<u8>> {
        let attempt = |(ms, result)| async move {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            result
        };
        first_success(attempts.iter().copied().map(attempt).collect(), Duration::from_millis(head_start_ms)).await
    }

    #[tokio::test]
    async fn a_silent_attempt_is_overtaken_and_a_slow_one_can_still_win() {
        assert_eq!(race(1, &[(NEVER_MS, Ok(1)), (20, Ok(2)), (NEVER_MS, Ok(3)), (0, Err(4))]).await, Ok(2));
    }

    #[tokio::test]
    async fn only_a_failure_shortens_the_head_start() {
        assert_eq!(race(NEVER_MS, &[(0, Err(1)), (20, Ok(2)), (0, Ok(3))]).await, Ok(2));
    }

    #[tokio::test]
    async fn errors_keep_the_order_of_their_attempts() {
        assert_eq!(race(1, &[(20, Err(1)), (0, Err(2))]).await, Err(vec![1, 2]));
        assert_eq!(race(1, &[]).await, Err(vec![]));
    }
}
