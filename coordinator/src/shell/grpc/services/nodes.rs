//! The gRPC service that admits nodes, and creates, lists and revokes their join tokens.

use std::collections::BTreeSet;

use thalweg_model::ErrorCode;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::nodes_server::Nodes;
use thalweg_proto::v1::{
    AdmitNode, CreateToken, CreateTokenRequest, CreateTokenResponse, JoinClusterRequest, JoinClusterResponse,
    KafkaError, ListTokensRequest, ListTokensResponse, OfferRequest, OfferResponse, RevokeToken, RevokeTokenRequest,
    RevokeTokenResponse, TokenInfo,
};
use thalweg_proto::{headers, v1};
use thalweg_security::certified::fingerprint;
use tonic::{Request, Response, Status};

use super::{Services, refusal};
use crate::registry::outcome::Outcome;
use crate::registry::tokens::Admitted;
use crate::registry::{error, ok};
use crate::shell::grpc::access::{Caller, require_coordinator};
use crate::token::JoinToken;

#[tonic::async_trait]
impl Nodes for Services {
    async fn create_token(
        &self,
        request: Request<CreateTokenRequest>,
    ) -> Result<Response<CreateTokenResponse>, Status> {
        let audit = self.audit(&request, "CreateToken");
        let answer = async move {
            let keys = Caller::of(&request).map(|caller| caller.tls.keys());
            let ttl_ms = request.into_inner().ttl_ms;
            self.barrier().await?;
            if keys.as_ref().is_some_and(|keys| keys.authority.is_none()) {
                let message = "the coordinators have no ca.key, so a token cannot buy a certificate; start the new node with \
                           its own certificate in node.tls.dir, and with --coordinators or --coordinator-peers";
                let error = Some(error(ErrorCode::InvalidRequest, message));
                return Ok(Response::new(CreateTokenResponse { error, ..CreateTokenResponse::default() }));
            }
            let pin = keys.map(|keys| fingerprint(keys.trust.issuer()));
            let cluster = self.cluster_id();
            let token = JoinToken::new(&cluster, rand::random(), rand::random()).with_pin(pin);
            let command = CreateToken { id: token.id.clone(), secret_hash: token.secret_hash().into(), ttl_ms };
            let outcome = self.propose(Kind::CreateToken(command)).await?.outcome;
            if outcome != Outcome::Done {
                let error = Some(refusal(outcome));
                return Ok(Response::new(CreateTokenResponse { error, ..CreateTokenResponse::default() }));
            }
            let expires_at_ms = self.shared.machine().state().token(&token.id).map_or(0, |stored| stored.expires_at_ms);
            let (text, id) = (token.to_string(), token.id);
            Ok(Response::new(CreateTokenResponse { error: Some(ok()), token: text, id, expires_at_ms }))
        };
        audit.with_result(answer).await
    }

    async fn list_tokens(&self, _request: Request<ListTokensRequest>) -> Result<Response<ListTokensResponse>, Status> {
        self.barrier().await?;
        let machine = self.shared.machine();
        let tokens = machine.state().tokens().map(|token| TokenInfo {
            id: token.id.clone(),
            created_at_ms: token.created_at_ms,
            expires_at_ms: token.expires_at_ms,
            joined_count: token.joined_count,
        });
        Ok(Response::new(ListTokensResponse { tokens: tokens.collect(), now_ms: self.clock.bounds().earliest.0 }))
    }

    async fn revoke_token(
        &self,
        request: Request<RevokeTokenRequest>,
    ) -> Result<Response<RevokeTokenResponse>, Status> {
        let audit = self.audit(&request, "RevokeToken");
        let answer = async move {
            let command = RevokeToken { id: request.into_inner().id };
            let error = match self.propose(Kind::RevokeToken(command)).await?.outcome {
                Outcome::Done => ok(),
                other => refusal(other),
            };
            Ok(Response::new(RevokeTokenResponse { error: Some(error) }))
        };
        audit.with_result(answer).await
    }

    async fn offer(&self, request: Request<OfferRequest>) -> Result<Response<OfferResponse>, Status> {
        require_coordinator(&request, request.get_ref().id)?;
        self.barrier().await?;
        if let error @ Some(_) = self.admission_error(&request) {
            return Ok(Response::new(OfferResponse { error }));
        }

        let OfferRequest { id, address } = request.into_inner();
        let error = self.members_error(self.members.take_offer(id, address).await)?;
        Ok(Response::new(OfferResponse { error: Some(error.unwrap_or_else(ok)) }))
    }

    async fn join(&self, request: Request<JoinClusterRequest>) -> Result<Response<JoinClusterResponse>, Status> {
        // In plain text a token is no access control, because the caller could create one.
        let addresses = request.metadata().get(headers::ADDRESSES).filter(|_| Caller::of(&request).is_none());
        let addresses = addresses.and_then(|text| text.to_str().ok()).unwrap_or_default().to_owned();
        let request = request.into_inner();
        self.barrier().await?;
        let admitted = match self.checked(&request) {
            Ok(token) => match self.admit(&token, &request).await? {
                Err(_) if self.has_node_at(&addresses) => self.readmit(&request).await?,
                admitted => admitted,
            },
            Err(refused) => Err(refused),
        };
        Ok(Response::new(match admitted {
            Ok(Admitted { broker_id, coordinator_id }) => JoinClusterResponse {
                error: Some(ok()),
                cluster_id: self.cluster_id(),
                broker_id,
                coordinator_id,
                coordinators: self.coordinators(),
            },
            Err(error) => JoinClusterResponse { error: Some(error), broker_id: -1, ..JoinClusterResponse::default() },
        }))
    }
}

impl Services {
    async fn admit(
        &self,
        token: &JoinToken,
        request: &JoinClusterRequest,
    ) -> Result<Result<Admitted, KafkaError>, Status> {
        let command = AdmitNode {
            token_id: token.id.clone(),
            secret_hash: token.secret_hash().into(),
            broker: request.broker,
            coordinator: request.coordinator,
        };
        Ok(match self.propose(Kind::AdmitNode(command)).await?.outcome {
            Outcome::Admitted(admitted) => Ok(admitted),
            other => Err(refusal(other)),
        })
    }

    /// Admits a node that has lost its disk, and still has the expired token of its first start in its command.
    async fn readmit(&self, request: &JoinClusterRequest) -> Result<Result<Admitted, KafkaError>, Status> {
        let token = JoinToken::new(&self.cluster_id(), rand::random(), rand::random());
        let create =
            CreateToken { id: token.id.clone(), secret_hash: token.secret_hash().into(), ttl_ms: READMISSION_TTL_MS };
        match self.propose(Kind::CreateToken(create)).await?.outcome {
            Outcome::Done => {}
            other => return Ok(Err(refusal(other))),
        }
        let admitted = self.admit(&token, request).await?;
        self.propose(Kind::RevokeToken(RevokeToken { id: token.id })).await?;
        Ok(admitted)
    }

    /// Whether a coordinator or a broker of this cluster has one of these addresses.
    fn has_node_at(&self, addresses: &str) -> bool {
        let addresses: BTreeSet<&str> = addresses.split(',').filter(|address| !address.is_empty()).collect_tree();
        let (membership, machine) = (self.members.membership(), self.shared.machine());
        let members = membership.nodes().map(|(_, node)| node.address.clone());
        let spares = machine.state().coordinators().map(|node| node.address.clone());
        let endpoints = machine.state().brokers().flat_map(|(_, broker)| &broker.endpoints);
        let brokers = endpoints.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port));
        members.chain(spares).chain(brokers).any(|address| addresses.contains(address.as_str()))
    }

    fn cluster_id(&self) -> String {
        self.shared.machine().state().cluster_id().unwrap_or_default().to_owned()
    }

    /// In the form that the configuration uses.
    fn coordinators(&self) -> Vec<String> {
        let membership = self.members.membership();
        membership.nodes().map(|(id, node)| format!("{id}@{}", node.address)).collect()
    }

    /// The checks that need no registries. The secret is not passed on.
    fn checked(&self, request: &JoinClusterRequest) -> Result<JoinToken, KafkaError> {
        let unauthorized =
            |cause: crate::token::TokenError| error(ErrorCode::ClusterAuthorizationFailed, cause.to_string());
        let token: JoinToken = request.token.parse().map_err(unauthorized)?;
        let ours = self.cluster_id();
        if token.cluster_id != ours {
            let message = format!(
                "the token is of cluster {}, and this is cluster {ours}; name a node of that cluster with --join, or make a \
                 token here: thalweg cluster token create",
                token.cluster_id
            );
            return Err(error(ErrorCode::InconsistentClusterId, message));
        }
        let level = self.members.level();
        if !request.levels.is_some_and(|levels: v1::Levels| levels.contains(level)) {
            let message = format!(
                "the cluster is at level {level} of thalweg.version, at which version {} of the node that joins cannot work; \
                 start the version there that runs here",
                request.version
            );
            return Err(error(ErrorCode::UnsupportedVersion, message));
        }
        Ok(token)
    }
}

const READMISSION_TTL_MS: i64 = 60_000;
