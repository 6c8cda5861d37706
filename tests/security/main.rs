//! TLS, logins, ACLs, quotas and node identity.

mod acls;
mod authentication;
mod identity;
mod secured;
