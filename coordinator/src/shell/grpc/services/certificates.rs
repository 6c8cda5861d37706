//! Issues, renews and revokes node certificates.

use std::sync::Arc;

use thalweg_model::ErrorCode;
use thalweg_proto::v1::certificates_server::Certificates;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::nodes_server::Nodes;
use thalweg_proto::v1::revoke_certificates::Holder;
use thalweg_proto::v1::{
    CertificateRequest, EnrollRequest, EnrollResponse, FetchCaKeyRequest, FetchCaKeyResponse, JoinClusterRequest,
    JoinClusterResponse, KafkaError, RenewResponse, RevokeCertificates, RevokeCertificatesResponse,
};
use thalweg_security::authority::Authority;
use thalweg_security::subject::{Role, Subject};
use tonic::{Request, Response, Status};

use super::{Services, refusal};
use crate::registry::outcome::Outcome;
use crate::registry::{error, ok};
use crate::shell::grpc::access::Caller;
use crate::token::JoinToken;

#[tonic::async_trait]
impl Certificates for Services {
    async fn enroll(&self, request: Request<EnrollRequest>) -> Result<Response<EnrollResponse>, Status> {
        let caller = caller(&request)?;
        let EnrollRequest { join, certificate } = request.into_inner();
        let (join, certificate) = (join.unwrap_or_default(), certificate.unwrap_or_default());
        let (is_broker, is_coordinator) = (join.broker, join.coordinator);
        let refuse = |error: KafkaError| {
            caller.audit_denial(&error.message.escape_debug().take(LOGGED_CHARS_MAX).collect::<String>());
            let joined = JoinClusterResponse { error: Some(error), broker_id: -1, ..JoinClusterResponse::default() };
            Ok(Response::new(EnrollResponse { joined: Some(joined), ..EnrollResponse::default() }))
        };
        self.barrier().await?;
        // Checked before anything is proposed, so that strangers cannot write to the Raft log.
        let Some(token_id) = self.valid_token(&join) else {
            let message =
                "the token is unknown, revoked or expired; create another with `thalweg cluster token create`";
            return refuse(error(ErrorCode::ClusterAuthorizationFailed, message));
        };
        // A request that cannot be signed must not use up node ids.
        sign(&caller, &certificate, &Subject::client("unused"))?;
        let joined = Nodes::join(self, Request::new(join)).await?.into_inner();
        if let Some(error) = joined.error.clone().filter(|error| error.code != 0) {
            return refuse(error);
        }
        let subject =
            Subject::node(is_broker.then_some(joined.broker_id), is_coordinator.then_some(joined.coordinator_id));
        let certificate_pem = sign(&caller, &certificate, &subject)?;
        caller.audit("certificate_issued", &format!("{subject}, for token {token_id}"));
        let ca_pem = caller.tls.keys().trust.to_pem();
        Ok(Response::new(EnrollResponse { joined: Some(joined), certificate_pem, ca_pem }))
    }

    /// Needs no leader. If this node has missed a revocation, that revocation covers the new certificate too.
    async fn renew(&self, request: Request<CertificateRequest>) -> Result<Response<RenewResponse>, Status> {
        let caller = caller(&request)?;
        let mut subject = caller.subject.clone().ok_or_else(|| Status::unauthenticated("no certificate"))?;
        subject.roles.retain(|role| !matches!(role, Role::Admin(_)));
        let certificate_pem = sign(&caller, request.get_ref(), &subject)?;
        caller.audit("certificate_issued", &subject.to_string());
        Ok(Response::new(RenewResponse { certificate_pem }))
    }

    async fn fetch_ca_key(&self, request: Request<FetchCaKeyRequest>) -> Result<Response<FetchCaKeyResponse>, Status> {
        let caller = caller(&request)?;
        if !self.members.membership().voter_ids().any(|id| caller.roles().contains(&Role::Coordinator(id))) {
            // Not audited: a new coordinator asks while it is still a learner.
            return Err(Status::permission_denied("only voting coordinators get the CA key"));
        }
        let key_pem = authority(&caller)?.key_pem().expose().to_owned();
        caller.audit("ca_key_shared", "with a voting coordinator");
        Ok(Response::new(FetchCaKeyResponse { key_pem }))
    }

    async fn revoke(
        &self,
        request: Request<RevokeCertificates>,
    ) -> Result<Response<RevokeCertificatesResponse>, Status> {
        let caller = caller(&request)?;
        let role = match request.get_ref().holder.clone() {
            Some(Holder::BrokerId(id)) => Role::Broker(id),
            Some(Holder::Admin(name)) => Role::Admin(name),
            Some(Holder::CoordinatorId(_)) | None => {
                return Err(Status::invalid_argument("name a broker or an admin; remove a coordinator instead"));
            }
        };
        let error = match self.propose(Kind::RevokeCertificates(request.into_inner())).await?.outcome {
            Outcome::Done => {
                caller.audit("certificate_revoked", &role.to_string());
                ok()
            }
            other => refusal(other),
        };
        Ok(Response::new(RevokeCertificatesResponse { error: Some(error) }))
    }
}

impl Services {
    /// The token's id. A token without a pin buys no certificate: any caller could create one while the port was open.
    fn valid_token(&self, request: &JoinClusterRequest) -> Option<String> {
        let token = request.token.parse::<JoinToken>().ok().filter(|token| token.pin().is_some())?;
        let machine = self.shared.machine();
        let stored = machine.state().token(&token.id)?;
        (stored.secret_hash == token.secret_hash() && stored.expires_at_ms > self.clock.bounds().earliest.0)
            .then_some(token.id)
    }
}

fn caller<T>(request: &Request<T>) -> Result<Arc<Caller>, Status> {
    Caller::of(request).cloned().ok_or_else(|| Status::unauthenticated("this method needs TLS and node identity"))
}

fn authority(caller: &Caller) -> Result<Arc<Authority>, Status> {
    caller.tls.keys().authority.clone().ok_or_else(|| Status::failed_precondition("this coordinator has no ca.key"))
}

fn sign(caller: &Caller, request: &CertificateRequest, subject: &Subject) -> Result<String, Status> {
    let signed = authority(caller)?.sign(&request.public_key, subject, &request.hosts, caller.tls.lifetime());
    signed.map_err(|cause| Status::invalid_argument(cause.to_string()))
}

const LOGGED_CHARS_MAX: usize = 512;
