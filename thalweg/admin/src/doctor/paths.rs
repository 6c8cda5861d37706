//! Has each broker try its path to every other, so that a cut shows before a topic depends on it.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use thalweg_client::admin::Admin;
use thalweg_common::format::list;
use thalweg_inspect::paths::TriedPath;
use thalweg_model::NodeId;

use super::findings::Finding;

/// `is_explained`: the cluster's health has found a cut or an overload, and so decides the exit code.
pub(super) async fn examine(admin: &Admin, brokers: &BTreeSet<NodeId>, is_explained: bool) -> Vec<Finding> {
    if brokers.len() < 2 {
        return Vec::new();
    }
    let requests: Vec<_> = brokers.iter().map(|from| try_from(admin, *from, brokers)).collect();
    let (mut found, mut tried_count) = (Vec::new(), 0);
    let mut cuts: BTreeMap<i32, (TriedPath, Vec<NodeId>)> = BTreeMap::new();
    for (from, response) in brokers.iter().zip(join_all(requests).await) {
        let paths = response.inspect_err(|error| found.push(Finding::unchecked(ABOUT, error))).unwrap_or_default();
        tried_count += paths.len();
        for path in paths.into_iter().filter(|path| path.error.is_some()) {
            cuts.entry(path.node_id).or_insert((path, Vec::new())).1.push(*from);
        }
    }

    if cuts.is_empty() && tried_count > 0 {
        let pair_count = brokers.len() * (brokers.len() - 1);
        found.push(Finding::good(
            ABOUT,
            format!("{tried_count} of {pair_count} paths between brokers were tried, and work"),
        ));
    }
    found.extend(cuts.into_values().map(|(path, from)| describe(path, &from, is_explained)));
    found
}

/// Empty from Apache Kafka and earlier releases. A failure is tried again, because a broker may just have been busy.
async fn try_from(admin: &Admin, from: NodeId, brokers: &BTreeSet<NodeId>) -> Result<Vec<TriedPath>, String> {
    let mut paths = Vec::new();
    for _ in 0..2 {
        paths = thalweg_calls::try_paths(admin, from).await.map_err(|error| error.to_string())?.unwrap_or_default();
        paths.retain(|path| brokers.contains(&NodeId(path.node_id)));
        if paths.iter().all(|path| path.error.is_none()) {
            break;
        }
    }
    Ok(paths)
}

fn describe(path: TriedPath, from: &[NodeId], is_explained: bool) -> Finding {
    let TriedPath { node_id, addresses, error } = path;
    let place = if addresses.is_empty() { String::new() } else { format!(" at {}", addresses.join(" or ")) };
    let problem = format!(
        "broker(s) {} cannot replicate from broker {node_id}{place}: {}",
        list(from),
        error.unwrap_or_default()
    );
    let remedy = format!(
        "check the routes, firewalls and MTU between them, or give the first listener of broker {node_id} an address that \
         they reach in broker.advertised"
    );
    if is_explained { Finding::warning(ABOUT, problem, remedy) } else { Finding::bad(ABOUT, problem, remedy) }
}

const ABOUT: &str = "network";
