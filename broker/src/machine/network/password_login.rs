//! Decides when a connection ends because the stored password of its login has changed.

use std::sync::Arc;
use std::time::Duration;

use thalweg_model::MonoTime;
use thalweg_security::sasl::SaslMechanism;

use crate::machine::image::{Credentials, Image};

/// A login with a stored password.
///
/// It ends at once if a credential that may have admitted it is deleted or gets another login epoch. Any other change ends it
/// after a grace, because a salted hash does not show whether the password differs, and Strimzi rewrites unchanged ones.
#[derive(Clone, Debug)]
pub(crate) struct PasswordLogin {
    pub user: Arc<str>,
    /// The user's, as of the login.
    credentials: Arc<Credentials>,
    /// Kafka's number of the SCRAM mechanism. `None`: PLAIN, which accepts the password of any credential.
    mechanism: Option<i32>,
    /// When the first change was seen. Later ones do not extend the grace.
    replaced_at: Option<MonoTime>,
}

impl PasswordLogin {
    /// `image` is the one that the password was checked against. `None` if the login used no stored password.
    pub(crate) fn new(image: &Image, user: &str, mechanism: SaslMechanism) -> Option<PasswordLogin> {
        let mechanism = match mechanism {
            SaslMechanism::Scram(hash) => Some(hash.code().into()),
            SaslMechanism::Plain => None,
            SaslMechanism::OAuthBearer => return None,
        };
        let (user, credentials) = image.users.get_key_value(user)?;
        Some(PasswordLogin {
            user: Arc::clone(user),
            credentials: Arc::clone(credentials),
            mechanism,
            replaced_at: None,
        })
    }

    /// The time until the connection must end, given the user's `present` credentials. `None`: they are unchanged.
    pub(crate) fn remaining(
        &mut self,
        present: Option<&Credentials>,
        now: MonoTime,
        grace: Duration,
    ) -> Option<Duration> {
        let used = self.credentials.iter().filter(|(code, _)| self.mechanism.is_none_or(|own| own == **code));
        for (code, used) in used {
            match present.and_then(|present| present.get(code)) {
                Some(present) if present == used => {}
                Some(present) if present.login_epoch == used.login_epoch => _ = self.replaced_at.get_or_insert(now),
                Some(_) | None => return Some(Duration::ZERO),
            }
        }
        self.replaced_at.map(|at| grace.saturating_sub(now.since(at)))
    }
}

#[cfg(test)]
mod tests {
    use thalweg_security::scram::{Credential, Mechanism};

    use super::*;
    use crate::machine::image::StoredCredential;

    const GRACE: Duration = Duration::from_secs(60);
    const SCRAM: SaslMechanism = SaslMechanism::Scram(Mechanism::Sha256);

    /// Each row has a mechanism, a salt and a login epoch.
    fn credentials(rows: &[(i32, u8, u64)]) -> Credentials {
        let stored = |&(mechanism, salt, login_epoch): &(i32, u8, u64)| {
            let credential = Credential { salt: vec![salt], stored_key: vec![], server_key: vec![], iterations: 4_096 };
            (mechanism, StoredCredential { credential, login_epoch })
        };
        rows.iter().map(stored).collect()
    }

    fn login(mechanism: SaslMechanism) -> PasswordLogin {
        let mut image = Image::default();
        image.users.insert_mut("ann".into(), Arc::new(credentials(&[(1, 0, 7), (2, 0, 7)])));
        PasswordLogin::new(&image, "ann", mechanism).unwrap()
    }

    #[test]
    fn a_login_follows_the_credentials_that_may_have_admitted_it() {
        let (at_once, later) = (Some(Duration::ZERO), Some(GRACE));
        for (rows, expected) in [
            (&[(1, 0, 7), (2, 0, 7)][..], [None, None]),
            (&[(1, 1, 7), (2, 0, 7)], [later, later]),
            (&[(1, 0, 7), (2, 1, 7)], [None, later]),
            (&[(1, 1, 8), (2, 1, 8)], [at_once, at_once]),
            (&[(1, 1, 7)], [later, at_once]),
            (&[(2, 0, 7)], [at_once, at_once]),
        ] {
            let remaining = |used| login(used).remaining(Some(&credentials(rows)), MonoTime::ZERO, GRACE);
            assert_eq!([SCRAM, SaslMechanism::Plain].map(remaining), expected, "{rows:?}");
        }
        assert_eq!(login(SCRAM).remaining(None, MonoTime::ZERO, GRACE), at_once);
    }

    #[test]
    fn a_password_that_is_rewritten_often_does_not_extend_the_grace() {
        let mut login = login(SCRAM);
        for step in 0..=3_u8 {
            let passed = GRACE / 3 * u32::from(step);
            let present = credentials(&[(1, step + 1, 7)]);
            assert_eq!(login.remaining(Some(&present), MonoTime::ZERO.plus(passed), GRACE), Some(GRACE - passed));
        }
    }
}
