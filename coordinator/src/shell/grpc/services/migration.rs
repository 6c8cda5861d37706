//! Keeps brokers from serving on older data, and raises the level once [`crate::registry::migration`] allows it.

use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    BrokerHeartbeatRequest, KafkaError, RaiseLevelRequest, RaiseLevelResponse, RegisterBrokerRequest,
};
use thalweg_proto::{SERVING_LEVEL_MIN, UPGRADE_WAYS};
use tonic::{Response, Status};
use tracing::info;

use super::Services;
use crate::registry::migration::{self, is_upgraded};
use crate::registry::outcome::Outcome;
use crate::registry::{error, ok};

impl Services {
    /// Whether the cluster has yet to raise itself, as far as this node has applied. Level 0 is that before the founding.
    fn is_migrating(&self) -> bool {
        (1..SERVING_LEVEL_MIN.min(self.members.levels.max)).contains(&self.members.level())
    }

    /// [`Services::is_migrating`] on the leader. It costs no round trip in a cluster that serves.
    pub(super) async fn must_migrate(&self) -> Result<bool, Status> {
        if self.is_migrating() {
            self.barrier().await?;
        }
        Ok(self.is_migrating())
    }

    /// Raises the level if it is too low. Returns why the cluster cannot serve yet; the caller may ask again.
    pub(super) async fn migrate(&self, excused: &[i32]) -> Result<Option<KafkaError>, Status> {
        if !self.must_migrate().await? {
            return Ok(None);
        }
        let from = self.members.level();
        let reason = match self.migration_command(excused).await {
            Ok(raise) => match self.propose(raise).await?.outcome {
                Outcome::Refused(refused) => refused.message,
                _ => {
                    info!(from, to = SERVING_LEVEL_MIN, "the cluster has raised its feature level");
                    return Ok(None);
                }
            },
            Err(reason) => reason,
        };
        // Another call may have raised it meanwhile.
        Ok(self.is_migrating().then(|| error(ErrorCode::CoordinatorLoadInProgress, reason)))
    }

    /// An operator's raise. Higher levels need the brokers' heartbeats, which begin only after the migration.
    pub(super) async fn migrate_on_request(
        &self,
        request: RaiseLevelRequest,
    ) -> Result<Response<RaiseLevelResponse>, Status> {
        let RaiseLevelRequest { level, validate_only, without_brokers } = request;
        let is_wanted = level == SERVING_LEVEL_MIN;
        let reason = if is_wanted && !validate_only {
            self.migrate(&without_brokers).await?.map(|waits| waits.message)
        } else {
            let too_early =
                || format!("the cluster must first reach level {SERVING_LEVEL_MIN}; start a broker, and try again");
            self.migration_command(&without_brokers).await.err().or_else(|| (!is_wanted).then(too_early))
        };
        let level = if reason.is_some() { self.members.level() } else { level };
        let error = Some(reason.map_or_else(ok, |reason| error(ErrorCode::InvalidUpdateVersion, reason)));
        let index = self.shared.machine().feed_index();
        Ok(Response::new(RaiseLevelResponse { error, level, index, ..Default::default() }))
    }

    async fn migration_command(&self, excused: &[i32]) -> Result<Kind, String> {
        let decided = migration::command(self.shared.view().state(), &self.access_reports(), excused);
        let raise = decided.map_err(|obstacle| obstacle.to_string())?;
        match self.members.describe_levels().await.into_iter().find(|node| node.answers && !is_upgraded(node.levels)) {
            Some(old) => Err(format!("coordinator {} runs version {}, {UPGRADE_WAYS}", old.id, old.version)),
            None => Ok(raise),
        }
    }

    /// For a broker that starts with an older program, which would serve at the low level.
    pub(super) async fn older_broker_error(
        &self,
        broker: &RegisterBrokerRequest,
    ) -> Result<Option<KafkaError>, Status> {
        let is_refused = !is_upgraded(broker.levels) && self.must_migrate().await?;
        let message = || format!("the leading coordinator has a newer version than this broker, {UPGRADE_WAYS}");
        Ok(is_refused.then(|| error(ErrorCode::InvalidRegistration, message())))
    }

    /// Only an older broker can hold a registration below the level. It was never stopped, so this node gives way to it.
    pub(super) async fn fail_beside_older_broker(&self, heartbeat: &BrokerHeartbeatRequest) -> Result<(), Status> {
        if !self.must_migrate().await? {
            return Ok(());
        }
        let view = self.shared.view();
        let stored = view.state().broker(NodeId(heartbeat.broker_id));
        let Some(broker) = stored.filter(|broker| broker.epoch == heartbeat.broker_epoch) else { return Ok(()) };
        let reason = format!("broker {} runs version {}, {UPGRADE_WAYS}", broker.id, broker.version);
        self.members.me.fail(reason);
        Err(Status::unavailable("this coordinator has a newer version, and stops"))
    }
}
