//! Locks that stay usable after a thread panicked while it held them, so that one failed request does not fail all later ones.
//!
//! They wrap the standard locks. Those of `parking_lot` would take `UnwindSafe` from every released type that contains one.

use std::sync::{MutexGuard, PoisonError, RwLockReadGuard, RwLockWriteGuard, TryLockError};

#[derive(Debug, Default)]
pub struct Mutex<T>(std::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Mutex(std::sync::Mutex::new(value))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, Default)]
pub struct RwLock<T>(std::sync::RwLock<T>);

impl<T> RwLock<T> {
    pub const fn new(value: T) -> Self {
        RwLock(std::sync::RwLock::new(value))
    }

    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `None` if the read would have to wait.
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        unless_blocked(self.0.try_read())
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `None` if the write would have to wait.
    pub fn try_write(&self) -> Option<RwLockWriteGuard<'_, T>> {
        unless_blocked(self.0.try_write())
    }
}

fn unless_blocked<G>(attempt: Result<G, TryLockError<G>>) -> Option<G> {
    match attempt {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locks_stay_usable_after_a_panic() {
        let (mutex, shared) = (Mutex::new(1), RwLock::new(2));
        let outcome = std::panic::catch_unwind(|| {
            let _guards = (mutex.lock(), shared.write());
            panic!("while both are locked");
        });

        assert!(outcome.is_err());
        assert_eq!((*mutex.lock(), *shared.read(), shared.try_read().as_deref()), (1, 2, Some(&2)));
    }
}
