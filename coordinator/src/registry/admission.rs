//! Refuses a new broker that would open a secured cluster because its operator left out the security settings.
//!
//! The authorizer is a setting of each broker, and is not stored. Brokers report it with registrations, heartbeats and log reports.

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1::{BrokerRecord, Endpoint, KafkaError};

use super::error;
use super::state::State;

/// A broker with empty log directories and no authorizer setting.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct UnconfiguredBroker {
    pub has_plaintext: bool,
}

/// The last report of each broker to this coordinator.
#[derive(Debug, Default)]
pub(crate) struct AuthorizerReports(BTreeMap<NodeId, AuthorizerReport>);

#[derive(Clone, Copy, Debug)]
pub(crate) struct AuthorizerReport {
    /// The setting changes only with a restart, so a report holds for its whole broker epoch.
    pub epoch: i64,
    /// `None` from a release that does not report it.
    pub is_enabled: Option<bool>,
}

impl AuthorizerReports {
    pub fn record(&mut self, broker: NodeId, report: AuthorizerReport) {
        self.0.insert(broker, report);
    }

    /// # Errors
    /// `InvalidRegistration` is final. Any other code lasts until the running brokers have sent a heartbeat or are fenced.
    pub fn admit(&self, state: &State, new: UnconfiguredBroker) -> Result<(), KafkaError> {
        // The first broker of a restored cluster chooses the settings, as in a new cluster.
        let recovery = recovery_epoch(state);
        let enforces = |id: &NodeId| self.0.get(id).is_some_and(|last| last.is_enabled == Some(true));
        let current = state.brokers().filter(|(id, broker)| broker.served_epoch > recovery || enforces(id));
        let brokers = Vec::from_iter(current.map(|(_, broker)| broker));
        self.admit_among(&brokers, state.security.has_acls(), new)
    }

    fn admit_among(
        &self,
        brokers: &[&BrokerRecord],
        has_acls: bool,
        new: UnconfiguredBroker,
    ) -> Result<(), KafkaError> {
        if brokers.is_empty() {
            return Ok(());
        }
        let report = |broker: &BrokerRecord| self.0.get(&NodeId(broker.id)).filter(|last| last.epoch >= broker.epoch);
        let is_enabled = |broker: &BrokerRecord| report(broker).and_then(|last| last.is_enabled);

        if let Some(broker) = brokers.iter().find(|broker| is_enabled(broker) == Some(true)) {
            return Err(refusal(&format!("broker {} enforces ACLs, and this broker would ignore them", broker.id)));
        }
        if new.has_plaintext && !brokers.iter().any(|broker| has_plaintext(&broker.endpoints)) {
            return Err(refusal("this broker has a PLAINTEXT listener, and no other broker has one"));
        }

        if let Some(broker) = brokers.iter().find(|broker| !broker.fenced && report(broker).is_none()) {
            let message = format!("the leading coordinator waits for a heartbeat of broker {}", broker.id);
            return Err(error(ErrorCode::CoordinatorLoadInProgress, message));
        }
        if has_acls && brokers.iter().all(|broker| is_enabled(broker).is_none()) {
            return Err(refusal("the cluster stores ACLs, and this broker would ignore them"));
        }
        Ok(())
    }
}

/// The epoch of a broker that has reported its logs to a recovery, and has not registered since. 0 without a recovery.
pub(crate) fn recovery_epoch(state: &State) -> i64 {
    i64::try_from(state.recovery_index()).unwrap_or(i64::MAX)
}

pub(crate) fn has_plaintext(endpoints: &[Endpoint]) -> bool {
    endpoints.iter().any(|endpoint| matches!(endpoint.security_protocol.as_str(), "" | "PLAINTEXT"))
}

fn refusal(cause: &str) -> KafkaError {
    let message = format!(
        "{cause}. Start it again with the cluster's listeners and security settings, such as authorizer.enable, \
         super.users and sasl.*; `thalweg broker describe ID` shows those of a running broker. To give clients full \
         access, set authorizer.enable=false"
    );
    error(ErrorCode::InvalidRegistration, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAINTEXT: UnconfiguredBroker = UnconfiguredBroker { has_plaintext: true };

    fn endpoints(protocol: &str) -> Vec<Endpoint> {
        vec![Endpoint { security_protocol: protocol.to_owned(), ..Endpoint::default() }]
    }

    fn code(result: Result<(), KafkaError>) -> i32 {
        result.err().map_or(0, |error| error.code)
    }

    #[test]
    fn current_reports_decide_and_stored_acls_decide_without_them() {
        let (admitted, waits, refused) = (0, 14, 119);
        // The other broker's report, whether it is fenced, and the results without and with ACLs.
        for (report, fenced, expected) in [
            (Some((7, Some(true))), false, [refused, refused]),
            (Some((7, Some(true))), true, [refused, refused]),
            (Some((7, Some(false))), false, [admitted, admitted]),
            (Some((7, None)), false, [admitted, refused]),
            (Some((6, Some(false))), false, [waits, waits]),
            (None, false, [waits, waits]),
            (None, true, [admitted, refused]),
        ] {
            let other =
                BrokerRecord { id: 1, epoch: 7, fenced, endpoints: endpoints("PLAINTEXT"), ..Default::default() };
            let mut reports = AuthorizerReports::default();
            if let Some((epoch, is_enabled)) = report {
                reports.record(NodeId(1), AuthorizerReport { epoch, is_enabled });
            }

            let found = [false, true].map(|has_acls| code(reports.admit_among(&[&other], has_acls, PLAINTEXT)));
            assert_eq!(found, expected, "{report:?}, fenced: {fenced}");
        }
    }

    #[test]
    fn only_the_first_broker_may_bring_the_first_plaintext_listener() {
        let reports = AuthorizerReports::default();
        let other = BrokerRecord { fenced: true, endpoints: endpoints("SASL_SSL"), ..Default::default() };
        assert_eq!(code(reports.admit_among(&[], true, PLAINTEXT)), 0);
        assert_eq!(code(reports.admit_among(&[&other], false, UnconfiguredBroker { has_plaintext: false })), 0);
        assert_eq!(code(reports.admit_among(&[&other], false, PLAINTEXT)), 119);
    }
}
