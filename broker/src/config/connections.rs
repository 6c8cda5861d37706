//! The keys that limit client connections (KIP-402, KIP-612).

use std::net::IpAddr;

use super::key::Key;
use super::keys;
use super::properties::{self, Properties, Property};

/// A listener's own limit, which applies in addition to the broker's.
pub(crate) fn of_listener(properties: &Properties, listener: &str, key: Key<usize>) -> Option<usize> {
    let is_own = |only: Option<&str>| only.is_some_and(|only| only.eq_ignore_ascii_case(listener));
    let is_given = properties.given_keys().any(|(only, given)| given == key.name() && is_own(only));
    is_given.then(|| properties.of_listener(listener).read(key))
}

/// The cluster setting that replaces [`ADDRESS_RATE`] for one address.
pub(crate) fn address_key(address: IpAddr) -> String {
    format!("{ADDRESS_RATE}.{}", address.to_canonical())
}

/// What follows [`ADDRESS_RATE`] in a key. It may be no valid address.
pub(crate) fn address_in(key: &str) -> Option<&str> {
    key.strip_prefix(ADDRESS_RATE)?.strip_prefix('.')
}

/// The property whose rules apply to a key that is set while brokers run.
pub(crate) fn dynamic_property(key: &str) -> Option<&'static Property> {
    properties::property(if address_in(key).is_some() { ADDRESS_RATE } else { key })
}

/// # Errors
/// The key is meant for one address, but no connection would match it.
pub(crate) fn check_key(key: &str) -> Result<(), String> {
    let Some(address) = address_in(key) else { return Ok(()) };
    let canonical = address_key(parse_address(address)?);
    if canonical == key { Ok(()) } else { Err(format!("write {key} as {canonical}")) }
}

pub(crate) fn parse_address(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_| format!("'{text:.64}' is not an IP address; name one address, such as 10.0.0.7"))
}

pub(crate) const COUNT: &str = keys::MAX_CONNECTIONS.name();
pub(crate) const ADDRESS_COUNT: &str = keys::MAX_CONNECTIONS_PER_IP.name();
pub(crate) const RATE: &str = keys::MAX_CONNECTION_CREATION_RATE.name();
pub(crate) const ADDRESS_RATE: &str = keys::MAX_CONNECTION_CREATION_RATE_PER_IP.name();
/// Kafka's name for [`ADDRESS_RATE`] as a quota.
pub(crate) const ADDRESS_QUOTA: &str = "connection_creation_rate";
