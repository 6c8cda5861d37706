//! The names that an access token cannot take, because their rights belong to another kind of login.

use std::collections::BTreeSet;

use crate::machine::image::Image;

#[derive(Debug)]
pub(crate) struct ReservedNames {
    /// The users that have rights by the node's settings.
    pub privileged: BTreeSet<String>,
    /// The users whose passwords are in the node's settings.
    pub configured: BTreeSet<String>,
    /// A Kafka listener takes its principals from client certificates.
    pub has_certificate_logins: bool,
}

impl ReservedNames {
    /// A privileged user with no other way to log in was named for its tokens.
    pub(crate) fn contains(&self, user: &str, image: &Image) -> bool {
        // A broker without metadata cannot tell.
        let may_have_password = image.level() == 0 || image.users.contains_key(user) || self.configured.contains(user);
        let is_privileged = self.privileged.contains(user);
        let is_certificate = user.split(',').any(|part| part.starts_with("CN="));
        may_have_password
            || (is_privileged && user == FIRST_USER)
            || (is_certificate && (is_privileged || self.has_certificate_logins))
    }
}

/// `thalweg security init` and the chart make it a super user, which it stays after its password is deleted.
const FIRST_USER: &str = "admin";
