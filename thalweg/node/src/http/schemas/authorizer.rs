//! Finds out, on a node without a broker, whether the brokers have an authorizer. The coordinators do not store that setting.

use std::time::Duration;

use thalweg_broker::Advertised;
use thalweg_client::{Client, ClientConfig, ErrorCode};
use thalweg_coordinator::registry::state::State;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// A broker's setting changes only with a restart, so an answer holds as long as the same brokers run. It also expires,
/// because a coordinator that has lost its vote hears of no restart.
#[derive(Default)]
pub(super) struct AuthorizerCheck(Mutex<Option<(LiveBrokers, Instant, bool)>>);

#[derive(Default, PartialEq, Eq)]
pub(super) struct LiveBrokers {
    cluster_id: Option<String>,
    /// The epoch of each, with every address of its first listener: that of one interface may lead nowhere.
    brokers: Vec<(i64, String)>,
}

impl LiveBrokers {
    pub(super) fn of(state: &State) -> LiveBrokers {
        let brokers = state.brokers().filter(|(_, broker)| !broker.fenced).flat_map(|(_, broker)| {
            let listener = broker.endpoints.first().map(|first| &first.listener);
            let endpoints =
                broker.endpoints.iter().filter(move |one| Some(&one.listener) == listener && one.clients.is_empty());
            endpoints.filter_map(move |one| {
                let address = Advertised { host: one.host.clone(), port: one.port.try_into().ok()? };
                Some((broker.epoch, address.to_string()))
            })
        });
        LiveBrokers { cluster_id: state.cluster_id().map(str::to_owned), brokers: brokers.collect() }
    }

    async fn ask(&self) -> Result<bool, String> {
        if self.brokers.is_empty() {
            return Err("no broker is running".to_owned());
        }
        let addresses: Vec<&str> = self.brokers.iter().map(|(_, address)| address.as_str()).collect();
        let mut config = ClientConfig::new(&addresses.join(",")).client_id("thalweg-schema-registry");
        config.connect_timeout = CONNECT_TIMEOUT;
        let client = Client::connect(config).await.map_err(|error| error.to_string())?;
        if client.metadata().cluster_id != self.cluster_id {
            return Err("a broker's advertised address leads to another cluster".to_owned());
        }
        let Err(error) = client.admin().acls(&Default::default()).await else { return Ok(true) };
        match error.code() {
            Some(ErrorCode::SecurityDisabled) => Ok(false),
            Some(ErrorCode::ClusterAuthorizationFailed) => Ok(true),
            _ => Err(error.to_string()),
        }
    }
}

impl AuthorizerCheck {
    /// # Errors
    /// No broker has answered.
    pub(super) async fn is_enabled(&self, live: LiveBrokers) -> Result<bool, String> {
        let check = async {
            let mut last = self.0.lock().await;
            let known = last.as_ref().filter(|(asked, at, _)| *asked == live && at.elapsed() < ANSWER_LIFETIME);
            if let Some((_, _, is_enabled)) = known {
                return Ok(*is_enabled);
            }
            let is_enabled = live.ask().await?;
            *last = Some((live, Instant::now(), is_enabled));
            Ok(is_enabled)
        };
        timeout(CHECK_TIMEOUT, check).await.unwrap_or_else(|_| Err("no broker answered in time".to_owned()))
    }
}

const ANSWER_LIFETIME: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
