//! Remembers accepted passwords, because a check takes milliseconds. HTTP sends one with every request, and PLAIN with every connection.

use std::collections::HashMap;
use std::sync::Arc;
use std::{fmt, io};

use parking_lot::{Mutex, MutexGuard};
use siphasher::sip128::SipHasher24;
use thalweg_security::sasl::{CredentialStore, PasswordCheck, SaslError};
use thalweg_security::scram::{Credential, Mechanism};

use super::users::Users;
use crate::transport::crypto_pool::CryptoPool;

pub(super) struct PasswordCache {
    /// Has a random key.
    hasher: SipHasher24,
    accepted: Mutex<HashMap<String, Attempt>>,
}

/// A password and the credentials that it is checked against. A change or deletion of the user makes later attempts differ.
#[derive(PartialEq, Eq)]
pub(super) struct Attempt {
    user: String,
    password_hash: u128,
    credentials: [Option<Credential>; 2],
}

impl PasswordCache {
    pub(super) fn new() -> PasswordCache {
        PasswordCache { hasher: SipHasher24::new_with_key(&rand::random()), accepted: Mutex::default() }
    }

    /// `token` is the PLAIN message. `users` must be those that the [`PasswordCheck`] came from.
    pub(super) fn attempt(&self, users: &Users<'_>, user: &str, token: &[u8]) -> Attempt {
        Attempt {
            user: user.to_owned(),
            password_hash: self.hasher.hash(token).as_u128(),
            credentials: Mechanism::ALL.map(|mechanism| users.credential(user, mechanism).cloned()),
        }
    }

    /// Runs `check` in `pool`, unless the same attempt was accepted before or while it waited.
    pub(super) async fn check(
        self: &Arc<Self>,
        attempt: Attempt,
        check: PasswordCheck,
        pool: &CryptoPool,
    ) -> io::Result<Result<(), SaslError>> {
        if self.was_accepted(&attempt) {
            return Ok(Ok(()));
        }
        let cache = Arc::clone(self);
        pool.run_hash(
            move || if cache.was_accepted(&attempt) { Ok(()) } else { check.run().map(|()| cache.accept(attempt)) },
        )
        .await
    }

    fn was_accepted(&self, attempt: &Attempt) -> bool {
        self.accepted().get(&attempt.user) == Some(attempt)
    }

    fn accept(&self, attempt: Attempt) {
        let mut accepted = self.accepted();
        if accepted.len() >= USERS_MAX {
            accepted.clear();
        }
        accepted.insert(attempt.user.clone(), attempt);
    }

    fn accepted(&self) -> MutexGuard<'_, HashMap<String, Attempt>> {
        self.accepted.lock()
    }
}

impl fmt::Debug for PasswordCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PasswordCache").finish_non_exhaustive()
    }
}

const USERS_MAX: usize = 10_000;
