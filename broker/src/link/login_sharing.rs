//! Passes the logins of links to brokers that lack them, such as a new one or one with a new disk.
//!
//! This needs `node.authentication=required`. Otherwise any process that can register a broker would get the source's
//! password.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use serde_json::json;
use thalweg_inspect::link::LoginOffer;
use thalweg_inspect::{TypedQuestion, typed};
use thalweg_model::{BrokerEpoch, ErrorCode, NodeId, Refusal};
use thalweg_node_tls::Mode;
use thalweg_proto::v1::LinkRecord;
use tracing::info;

use super::Links;
use super::orders;
use super::report::summary;
use crate::cluster::peers::PeerPool;

/// Offers each login to each registration of the other brokers, until that has it. Never returns.
pub(super) async fn run(links: &Links) {
    let mut supplied = BTreeSet::<(Bytes, u32, NodeId, BrokerEpoch)>::new();
    loop {
        let (manager, peers) = (&links.manager, PeerPool::new("thalweg-link-logins"));
        let (applied, image) = (manager.applied_index(), Arc::clone(&manager.image()));
        let is_safe = manager.node_tls().is_some_and(|tls| tls.mode() == Mode::Required);
        let (before, mut is_done) = (std::mem::take(&mut supplied), true);
        for link in image.links().filter(|link| is_safe && link.has_login) {
            let others = image.live_brokers().filter(|(id, _)| *id != manager.node_id());
            let keys = others.map(|(id, broker)| (link.link_id.clone(), link.login_version, id, broker.epoch));
            let (known, open): (Vec<_>, Vec<_>) = keys.partition(|key| before.contains(key));
            supplied.extend(known);
            let results = join_all(open.iter().map(|key| supply(links, &peers, link, key.2))).await;
            is_done &= !results.contains(&false);
            supplied.extend(open.into_iter().zip(results).filter(|(_, has_it)| *has_it).map(|(key, _)| key));
        }
        if !supplied.is_empty() || !is_done {
            tokio::time::sleep(INTERVAL).await;
        }
        if is_done {
            manager.reached(applied + 1).await;
        }
    }
}

/// Returns whether the broker has the login.
async fn supply(links: &Links, peers: &PeerPool, link: &LinkRecord, broker: NodeId) -> bool {
    let Some(login) = links.logins.read(link).await else { return false };
    for login in [None, Some(login)] {
        let offer = LoginOffer { link_id: summary(link).id, login_version: link.login_version, login };
        let request = typed::LoginOffer::about(json!(offer).to_string());
        match peers.call(&links.manager, broker, 0, &request).await {
            Ok(response) if response.document == "true" => return true,
            Ok(response) if response.error_code == 0 => {}
            Ok(_) | Err(_) => return false,
        }
    }
    false
}

/// Never replaces a login.
pub(crate) async fn take_offer(links: &Links, subject: &str) -> Result<bool, Refusal> {
    // The parser's message could quote a secret.
    let offer: LoginOffer =
        serde_json::from_str(subject).map_err(|_| Refusal::new(ErrorCode::InvalidRequest, "the offer is malformed"))?;
    let link = orders::link_with_login(links, &offer.link_id, offer.login_version)?;
    if links.logins.read(&link).await.is_some() {
        return Ok(true);
    }
    let Some(login) = offer.login else { return Ok(false) };
    orders::store_login(links, &link, &login).await?;
    info!(link = link.name, "another broker has passed on the login for the source");
    Ok(true)
}

const INTERVAL: Duration = Duration::from_secs(1);
