//! Remembers accepted passwords, because HTTP sends one with every request and checking it takes milliseconds.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use siphasher::sip128::SipHasher24;
use thalweg_security::Secret;
use thalweg_security::scram::{Credential, Mechanism};

use crate::machine::image::Image;

pub(super) struct PasswordCache {
    /// Has a random key.
    hasher: SipHasher24,
    accepted: Mutex<HashMap<String, Attempt>>,
}

/// A password and the credentials that it is checked against. A change or deletion of the user makes later attempts differ.
#[derive(PartialEq, Eq)]
pub(super) struct Attempt {
    password_hash: u128,
    credentials: [Option<Credential>; 2],
}

impl PasswordCache {
    pub fn new() -> PasswordCache {
        PasswordCache { hasher: SipHasher24::new_with_key(&rand::random()), accepted: Mutex::default() }
    }

    pub fn attempt(&self, image: &Image, user: &str, password: &Secret) -> Attempt {
        Attempt {
            password_hash: self.hasher.hash(password.expose().as_bytes()).as_u128(),
            credentials: Mechanism::ALL.map(|mechanism| image.scram_credential(user, mechanism).cloned()),
        }
    }

    pub fn was_accepted(&self, user: &str, attempt: &Attempt) -> bool {
        self.accepted().get(user) == Some(attempt)
    }

    pub fn accept(&self, user: &str, attempt: Attempt) {
        let mut accepted = self.accepted();
        if accepted.len() >= USERS_MAX {
            accepted.clear();
        }
        accepted.insert(user.to_owned(), attempt);
    }

    fn accepted(&self) -> MutexGuard<'_, HashMap<String, Attempt>> {
        self.accepted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

const USERS_MAX: usize = 10_000;
