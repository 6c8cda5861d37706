//! Keeps other users of the machine from a [private port](super::port). Most methods give full control of the cluster, so it
//! lists those that they may call.

use thalweg_proto::NODE_CHOICE;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

use super::audit::Refusals;
use super::connections::Connection;
use crate::shell::raft::callers::{Caller, RECALL, Recall};
use crate::shell::raft::identity::Identity;

pub(super) fn refusal(request: &http::Request<Body>, me: &Identity, refusals: &Refusals) -> Option<Status> {
    let (path, connection) = (request.uri().path(), request.extensions().get::<Connection>());
    let method = path.strip_prefix("/thalweg.v1.").unwrap_or_default();
    if connection.is_some_and(Connection::is_own_user) {
        let adds_node = ["Nodes/CreateToken", "Nodes/Join"].contains(&method);
        return adds_node.then(|| Status::permission_denied(takes_no_nodes()));
    }
    if ["Admin/DescribeCoordinators", "Admin/DescribeLevels"].contains(&method) {
        return None;
    }
    // A recall holds back the founding, but is not followed: any neighbour could draw the node into its own cluster.
    if me.callers.is_waiting() {
        if let Some(recall) = request.headers().get(RECALL).and_then(|text| text.to_str().ok()?.parse::<Recall>().ok())
        {
            me.callers.note(Caller::Cluster(recall.cluster_id));
        }
        return Some(Status::unavailable("this node has no cluster yet"));
    }

    if let Some(peer) = connection.and_then(Connection::peer) {
        refusals.log("denied", peer, None, format_args!("{method:.64} is only for the node's user and root"));
    }
    Some(Status::permission_denied(
        "this node has logins and no node identity, so only its own user and root may use its gRPC port; run the \
             command as one of them",
    ))
}

pub(super) fn takes_no_nodes() -> String {
    format!("the cluster's only node has logins and no node identity, so it takes no other nodes. {NODE_CHOICE}")
}
