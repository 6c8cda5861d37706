//! Applies the limits on client connections to one listener.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::time::Instant;

use super::authenticator::Authenticator;
use super::limits::{ConnectionLimits, Slot};
use crate::api::services::Services;
use crate::config::connections::{self, ADDRESS_RATE};
use crate::config::{BrokerConfig, keys};
use crate::machine::image::ConfigScope;
use crate::machine::network::connection_limits::{Holder, Limit, Resource};
use crate::transport::open_files;

pub(super) struct ClientGate {
    listener: Holder,
    /// From the broker's count and rate: a separate inter-broker listener that has a count of its own (KIP-402). Without that count
    /// it may be just the first of the applications' listeners.
    is_exempt: bool,
    of_broker: Arc<ConnectionLimits>,
    /// The limit on `of_broker` for this listener, and where it comes from.
    total_max: (usize, Resource),
    of_listener: Arc<ConnectionLimits>,
    listener_rate: Option<u32>,
    authenticator: Option<Arc<Authenticator>>,
}

/// A client's right to a connection.
pub(super) struct Ticket {
    pub slots: [Slot; 2],
    /// On a secured listener. The slot is held until the login ends.
    pub login: Option<(Arc<Authenticator>, Slot)>,
    /// When the rates allow the connection to be served; `None`: at once.
    pub turn: Option<Instant>,
}

impl ClientGate {
    pub(super) fn new(
        config: &BrokerConfig,
        listener: &str,
        of_broker: Arc<ConnectionLimits>,
        authenticator: Option<Arc<Authenticator>>,
    ) -> ClientGate {
        let position = config.listeners.iter().take_while(|other| other.name != listener).count();
        let own = |key| connections::of_listener(&config.properties, listener, key);
        let is_exempt = position == 0 && config.listeners.len() > 1 && own(keys::MAX_CONNECTIONS).is_some();
        let descriptor_count = open_files::for_connections();
        let total_max = if is_exempt {
            // A little more, so that an operator can connect when the other listeners have used up the share.
            (descriptor_count.saturating_add(descriptor_count / 24), Resource::Descriptors)
        } else {
            (of_broker.total_max, Resource::Connections).min((descriptor_count, Resource::Descriptors))
        };
        ClientGate {
            listener: Holder::Listener(position),
            is_exempt,
            of_broker,
            total_max,
            of_listener: ConnectionLimits::new(
                own(keys::MAX_CONNECTIONS).unwrap_or(usize::MAX),
                usize::MAX,
                BTreeMap::new(),
            ),
            listener_rate: own(keys::MAX_CONNECTION_CREATION_RATE).and_then(|rate| rate.try_into().ok()),
            authenticator,
        }
    }

    /// `address` is canonical.
    pub(super) fn admit(&self, services: &Services, stream: &TcpStream, address: IpAddr) -> Result<Ticket, Limit> {
        if !open_files::leave_room_for(stream) {
            return Err((Resource::Descriptors, Holder::Broker));
        }
        let (total_max, scarce) = self.total_max;
        let blame = |holder| (if holder == Holder::Broker { scarce } else { Resource::Connections }, holder);
        let slots = [
            self.of_listener.admit(self.listener, address).map_err(blame)?,
            self.of_broker.admit_up_to(total_max, Holder::Broker, address).map_err(blame)?,
        ];
        let login = self
            .authenticator
            .as_ref()
            .map(|secured| secured.pending.admit(self.listener, address).map(|slot| (Arc::clone(secured), slot)));
        let login = login.transpose().map_err(|holder| (Resource::UnfinishedLogins, holder))?;
        let rates = self.rates(services, address);
        let mut buckets = self.of_broker.rates.lock();
        let wait = buckets.charge(services.clock.mono(), &rates).map_err(|holder| (Resource::CreationRate, holder))?;
        Ok(Ticket { slots, login, turn: (!wait.is_zero()).then(|| Instant::now() + wait) })
    }

    fn rates(&self, services: &Services, address: IpAddr) -> Vec<(Holder, u32)> {
        let image = services.image();
        let settings = image.overrides(&ConfigScope::BrokerDefault);
        let of_address = settings.get(&connections::address_key(address)).or(settings.get(ADDRESS_RATE));
        let of_broker =
            u32::try_from(services.running_value(services.node_id(), keys::MAX_CONNECTION_CREATION_RATE)).ok();
        let rates = [
            (Holder::Address(address), of_address.and_then(|rate| rate.parse::<u32>().ok())),
            (self.listener, self.listener_rate),
            (Holder::Broker, of_broker.filter(|_| !self.is_exempt)),
        ];
        rates.into_iter().filter_map(|(holder, rate)| Some((holder, rate?))).collect()
    }
}
