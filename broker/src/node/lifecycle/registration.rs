//! Registers the broker with the coordinators.

use thalweg_model::growing_timeout::GrowingTimeout;
use thalweg_model::{BrokerEpoch, ErrorCode, NodeId};
use thalweg_proto::dismissal::Dismissal;
use thalweg_proto::headers::with_access;
use thalweg_proto::v1;
use thalweg_proto::v1::registry_client::RegistryClient;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tracing::{info, warn};

use super::{BACKOFF, BrokerLifecycle, CALL_PATIENCE, CALL_TIMEOUT};
use crate::cluster::coordinator_client::CoordinatorError;
use crate::cluster::endpoints;
use crate::cluster::rpc::{in_time, kafka_code};
use crate::config::{BrokerConfig, keys};
use crate::error::BrokerError;
use crate::network::advertised;
use crate::network::listener::BoundListener;
use crate::partition::disk::log_dirs;

/// The state that is kept between registrations.
#[derive(Clone, Debug)]
pub(super) struct Registrar {
    pub request: v1::RegisterBrokerRequest,
    /// This process has been registered before.
    pub is_registered: bool,
}

impl BrokerLifecycle {
    /// Registers this broker. Waits for a coordinator without a time limit. Waits for an earlier incarnation of this
    /// broker to be fenced, but only for a few times as long as the coordinator may need for that.
    ///
    /// # Errors
    /// [`BrokerError::Refused`]: waiting would not help.
    pub(super) async fn register(&self, registrar: &mut Registrar) -> Result<v1::RegisterBrokerResponse, BrokerError> {
        let mut backoff = BACKOFF;
        let patience = DUPLICATE_SESSIONS * self.services.config.properties.read(keys::BROKER_SESSION_TIMEOUT_MS);
        let (mut duplicate_since, failures) = (None, Lasting::new());
        let mut wanted = registrar.request.clone();
        let mut timeout = GrowingTimeout::default();
        loop {
            let (began, limit) = (tokio::time::Instant::now(), timeout.of(CALL_TIMEOUT));
            let result = self.services.coordinators.call(CALL_PATIENCE, |channel| {
                let request = with_access(wanted.clone(), Some(self.services.config.access()));
                async move {
                    let response = in_time(limit, RegistryClient::new(channel).register_broker(request)).await?;
                    // An earlier release refuses a broker of another cluster only here.
                    match response.get_ref().error.as_ref() {
                        Some(error) if kafka_code(Some(error)) == ErrorCode::InconsistentClusterId => {
                            Err(tonic::Status::failed_precondition(error.message.clone()))
                        }
                        Some(_) | None => Ok(response),
                    }
                }
            });
            let result = result.await;
            timeout.record(CALL_TIMEOUT, began.elapsed(), result.is_ok());
            match result {
                Ok(answer) => match kafka_code(answer.error.as_ref()) {
                    ErrorCode::None => {
                        let mut lease = self.lease.lock().expect("no code panics while it holds this lock");
                        lease.registered(BrokerEpoch(answer.broker_epoch));
                        let lasted_seconds = failures.ended();
                        info!(
                            broker_id = answer.broker_id,
                            broker_epoch = answer.broker_epoch,
                            lasted_seconds,
                            "registered"
                        );
                        (registrar.is_registered, registrar.request.incarnation) = (true, wanted.incarnation);
                        return Ok(answer);
                    }
                    code => {
                        let reason = answer.error.map(|error| error.message).unwrap_or_default();
                        match code {
                            ErrorCode::InvalidRegistration
                                if answer.index >= wanted.incarnation.max(1) && !registrar.is_registered =>
                            {
                                warn!(
                                    "the log directories are an old copy; their replicas catch up from the other brokers"
                                );
                                wanted.incarnation = answer.index + 1;
                                let mut dirs = self.services.dirs().into_iter().flat_map(|dirs| dirs.all());
                                if dirs.any(|dir| dir.store_incarnation(wanted.incarnation).is_err()) {
                                    return Err(self.refused(&reason));
                                }
                            }
                            ErrorCode::InvalidRegistration => return Err(self.refused(&reason)),
                            ErrorCode::DuplicateBrokerRegistration => match duplicate_since {
                                None => {
                                    warn!(
                                        reason,
                                        patience = %format!("{}s", patience.as_secs_f64()),
                                        "registration refused; waiting for the other to be fenced"
                                    );
                                    duplicate_since = Some(tokio::time::Instant::now());
                                }
                                Some(since) if since.elapsed() >= patience => {
                                    return Err(self.refused(&reason));
                                }
                                Some(_) => {}
                            },
                            // The directories are new to the cluster, and the refusal gives the index of the
                            // registration that they replace.
                            ErrorCode::StaleBrokerEpoch => {
                                wanted.metadata_index = wanted.metadata_index.max(answer.index)
                            }
                            code => {
                                if let Some(lasted_seconds) = failures.failed_as(&reason, std::time::Duration::ZERO) {
                                    warn!(%code, reason, lasted_seconds, "registration refused, trying again");
                                }
                            }
                        }
                    }
                },
                Err(CoordinatorError::Foreign { reason }) => return Err(self.refused(&reason)),
                Err(error) => {
                    if let Some(lasted_seconds) = failures.failed_for(LEADER_CHANGE) {
                        warn!(%error, lasted_seconds, "no coordinator takes our registration, trying again");
                    }
                }
            }
            tokio::time::sleep(backoff.next(rand::random())).await;
        }
    }

    /// Decodes a final refusal of the coordinators.
    ///
    /// Names the log directories, which hold the refused identity. The reason may quote a damaged file, so it is escaped.
    pub(super) fn refused(&self, reason: &str) -> BrokerError {
        if let Some(dismissal) = Dismissal::decode(reason) {
            self.dismissal.get_or_init(|| dismissal);
        }
        let escaped = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
        let reason: String = reason.chars().map(escaped).collect();
        let dirs: Vec<String> = self.services.config.log_dirs.iter().map(|dir| dir.display().to_string()).collect();
        BrokerError::Refused { reason: format!("{reason} (log directories: {})", dirs.join(", ")) }
    }
}

pub(super) fn registration(config: &BrokerConfig, listeners: &[BoundListener]) -> v1::RegisterBrokerRequest {
    v1::RegisterBrokerRequest {
        cluster_id: String::new(),
        broker_id: config.broker_id.unwrap_or(NodeId::NONE).0,
        incarnation: 0,
        boot_id: log_dirs::boot_id(),
        log_dirs: Vec::new(),
        endpoints: advertised::all(listeners, &endpoints::interfaces()),
        rack: config.rack.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        process_id: uuid::Uuid::new_v4().as_bytes().to_vec().into(),
        metadata_index: 0,
        levels: Some(v1::Levels::ours()),
        file_defaults: config.properties.file_defaults(),
    }
}

pub(super) fn new_dir(id: [u8; 16]) -> v1::LogDir {
    v1::LogDir { dir_id: id.to_vec().into(), clean_broker_epoch: -1, ..v1::LogDir::default() }
}

/// A process that died silently is fenced after one session timeout, if the coordinators have a leader.
const DUPLICATE_SESSIONS: u32 = 3;
