//! Binds the gRPC port. It is *private* on a lone node with logins and no identity: on loopback, and for the node's own user.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use thalweg_world::net;
use tokio::net::TcpListener;

use super::connections::{self, Tracked};
use crate::registry::state::State;
use crate::shell::raft::identity::Identity;

pub(crate) struct Port {
    listener: TcpListener,
    /// Where it listens once the node has a cluster.
    pub address: SocketAddr,
    pub is_private: bool,
}

impl Port {
    /// # Errors
    /// The address is in use or not ours.
    pub(crate) fn bind(address: SocketAddr, is_private: bool) -> io::Result<Port> {
        let listener = net::listen(address)?;
        Ok(Port { address: listener.local_addr()?, listener, is_private })
    }

    /// A private port in place of `configured`.
    ///
    /// A founder that has lost its disk looks like a new lone node until its cluster calls it (REPLICATION R9). So one that
    /// `may_be_recalled` listens at `configured` until it founds a cluster. It has no data until then.
    ///
    /// # Errors
    /// As [`Port::bind`].
    pub(crate) fn bind_private(configured: SocketAddr, may_be_recalled: bool) -> io::Result<Port> {
        if configured.ip().is_loopback() {
            return Port::bind(configured, true);
        }
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, configured.port()));
        if !configured.ip().is_unspecified() && net::try_bind(address).is_err() {
            // Nodes at several addresses of one machine may have the same port.
            Port::bind((Ipv4Addr::LOCALHOST, 0).into(), true)
        } else if may_be_recalled {
            Ok(Port { address, ..Port::bind(configured, true)? })
        } else {
            Port::bind(address, true)
        }
    }

    pub(super) fn incoming(self, me: Arc<Identity>) -> BoxStream<'static, io::Result<Tracked>> {
        let Port { listener, address, is_private } = self;
        let is_final = listener.local_addr().is_ok_and(|bound| bound == address);
        let first = connections::incoming(listener);
        if !is_private {
            return first.boxed();
        }
        if is_final {
            return first.map_ok(Tracked::with_owner).boxed();
        }

        let mut cluster = me.watch_cluster();
        let founded = async move { cluster.wait_for(Option::is_some).await.is_ok() };
        // `chain` closes the first listener before this runs.
        let second = stream::once(async move {
            match net::listen(address) {
                Ok(listener) => connections::incoming(listener).boxed(),
                Err(cause) => {
                    me.fail(format!("it cannot listen on {address}: {cause}"));
                    stream::pending().boxed()
                }
            }
        });
        first.take_until(founded).chain(second.flatten()).map_ok(Tracked::with_owner).boxed()
    }
}

/// Whether a node other than coordinator `own_id` and its broker has joined. A broker that has lost its disk leaves its earlier
/// id behind, so brokers count by their addresses.
pub(crate) fn has_other_nodes(state: &State, own_id: u64) -> bool {
    let firsts = state.brokers().filter_map(|(_, broker)| broker.endpoints.first());
    BTreeSet::from_iter(firsts.map(|endpoint| (&endpoint.host, endpoint.port))).len() > 1
        || state.coordinators().any(|node| node.id != own_id && !node.removed)
}
