//! The users that may log in: those that the cluster stores, and those that a listener's settings list.

use std::collections::BTreeMap;
use std::fmt;

use thalweg_security::Secret;
use thalweg_security::sasl::{CredentialStore, SaslMechanism};
use thalweg_security::scram::{self, Credential, ITERATIONS, Mechanism};

use crate::config::Properties;
use crate::config::security::configured_users;
use crate::machine::image::Image;
use crate::machine::network::password_login::PasswordLogin;

/// The users of one login. A configured user hides a stored one of the same name, so that only one password opens the name.
pub(super) struct Users<'a> {
    image: &'a Image,
    configured: Option<&'a Credentials>,
}

/// A listener's users from `sasl.jaas.config`. They are never stored, and no other node learns of them.
pub(super) struct ConfiguredUsers(Vec<(SaslMechanism, Credentials)>);

struct Credentials {
    hash: Mechanism,
    by_user: BTreeMap<String, Credential>,
}

impl ConfiguredUsers {
    /// Takes milliseconds for each user.
    pub(super) fn new(properties: &Properties, listener: &str, mechanisms: &[SaslMechanism]) -> ConfiguredUsers {
        let of_mechanism = |&mechanism: &SaslMechanism| {
            let hash = match mechanism {
                SaslMechanism::Plain => Mechanism::Sha256,
                SaslMechanism::Scram(hash) => hash,
                SaslMechanism::OAuthBearer => return None,
            };
            let users = configured_users(properties, listener, mechanism).into_iter();
            let by_user = BTreeMap::from_iter(users.map(|(name, password)| (name, credential(hash, &password))));
            Some((mechanism, Credentials { hash, by_user }))
        };
        ConfiguredUsers(mechanisms.iter().filter_map(of_mechanism).collect())
    }

    pub(super) fn beside<'a>(&'a self, image: &'a Image, mechanism: SaslMechanism) -> Users<'a> {
        let configured = self.0.iter().find(|(own, _)| *own == mechanism).map(|(_, credentials)| credentials);
        Users { image, configured }
    }
}

impl fmt::Debug for ConfiguredUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfiguredUsers").finish_non_exhaustive()
    }
}

impl<'a> Users<'a> {
    pub(super) fn stored(image: &'a Image) -> Users<'a> {
        Users { image, configured: None }
    }

    /// For a `user` whose password these have accepted. `None` for a configured one, which cannot change.
    pub(super) fn login(&self, user: &str, mechanism: SaslMechanism) -> Option<PasswordLogin> {
        let is_configured = self.configured.is_some_and(|own| own.by_user.contains_key(user));
        PasswordLogin::new(self.image, user, mechanism).filter(|_| !is_configured)
    }
}

impl CredentialStore for Users<'_> {
    fn credential(&self, user: &str, mechanism: Mechanism) -> Option<&Credential> {
        match self.configured.and_then(|own| Some((own.hash, own.by_user.get(user)?))) {
            Some((hash, credential)) => (hash == mechanism).then_some(credential),
            None => self.image.scram_credential(user, mechanism),
        }
    }

    fn sample(&self, mechanism: Mechanism) -> Option<&Credential> {
        self.image.sample_credential(mechanism)
    }

    fn decoy_key(&self) -> &[u8] {
        // The cluster has no key before its first user.
        static FALLBACK: std::sync::LazyLock<Vec<u8>> = std::sync::LazyLock::new(scram::random_salt);
        if self.image.decoy_key().is_empty() { FALLBACK.as_slice() } else { self.image.decoy_key() }
    }
}

fn credential(hash: Mechanism, password: &Secret) -> Credential {
    let (salt, iterations) = (scram::random_salt(), *ITERATIONS.start());
    let salted = scram::salted_password(hash, password.expose().as_bytes(), &salt, iterations);
    Credential::from_salted_password(hash, &salted, &salt, iterations)
}
