//! Checks for a proxy in the broker's process, such as the console. Brokers see the proxy's address, not its client's.

use std::net::IpAddr;
use std::sync::Arc;

use thalweg_model::acl::{Acl, Hosts, Permission, WILDCARD};
use thalweg_security::scram::Mechanism;

use crate::api::services::Services;
use crate::cluster::endpoints::interfaces;
use crate::machine::api::authorizer::Groups;

impl Services {
    /// Returns a test of whether the stored password of `user` is still the present one. A deletion counts as a change.
    pub fn watch_password(self: &Arc<Self>, user: &str) -> Arc<dyn Fn() -> bool + Send + Sync> {
        let (services, user) = (Arc::clone(self), user.to_owned());
        let credentials = move || {
            let image = services.next_image();
            Mechanism::ALL.map(|mechanism| image.scram_credential(&user, mechanism).cloned())
        };
        let present = credentials();
        Arc::new(move || credentials() == present)
    }

    /// Whether an ACL with a host could allow `principal`, with its `groups`, more from this machine than from `client`.
    pub fn proxy_would_widen_access(&self, principal: &str, groups: &Groups, client: IpAddr) -> bool {
        if !self.authorizer.is_enabled || self.authorizer.is_super_user(principal) {
            return false;
        }
        let (image, own) = (self.next_image(), std::cell::LazyCell::new(interfaces));
        let with_host = image.acls.iter().filter(|acl| acl.host != WILDCARD);
        let applies = |acl: &&Acl| acl.principal == principal || acl.principal == "User:*" || groups.are_bound_by(acl);
        with_host.filter(applies).any(|acl| {
            let Ok(hosts) = acl.host.parse::<Hosts>() else { return false };
            let has_own = |wanted| own.is_empty() || own.iter().any(|own| hosts.contains(own.address) == wanted);
            match acl.permission {
                Permission::Allow => !hosts.contains(client) && has_own(true),
                Permission::Deny => hosts.contains(client) && has_own(false),
            }
        })
    }
}
