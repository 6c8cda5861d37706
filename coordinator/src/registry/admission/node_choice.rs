//! Several nodes with logins need node identity, or `node.authentication=off`. Without either, the gRPC port and the inter-broker
//! listener would lead around the logins unasked. A cluster from before level 17 runs on, and must choose before it rises.

use thalweg_model::ErrorCode;
use thalweg_proto::v1::{BrokerAccess, BrokerRecord, KafkaError};
use thalweg_proto::{LEVEL_OF_SAFE_DEFAULTS, NODE_CHOICE};

use super::AccessReports;
use crate::registry::state::State;
use crate::registry::{error, features};

/// # Errors
/// The broker may not register.
pub(crate) fn check_broker(state: &State, access: BrokerAccess) -> Result<(), KafkaError> {
    if access.lacks_node_choice && is_required(state) {
        return Err(error(ErrorCode::InvalidRegistration, format!("this broker {OPEN}. {NODE_CHOICE}")));
    }
    Ok(())
}

/// Why the cluster may not rise to `level`: a broker would be refused at its next start. `has_identity`: the request came with a
/// node certificate, so the cluster has chosen, and brokers that have not reported need not be awaited.
pub(crate) fn demand(state: &State, reports: &AccessReports, level: u32, has_identity: bool) -> Option<String> {
    if level < LEVEL_OF_SAFE_DEFAULTS || is_required(state) {
        return None;
    }
    state.brokers().find_map(|(id, broker)| match reports.report(broker) {
        Some(report) => {
            let lacks_choice = report.access.is_some_and(|access| access.lacks_node_choice);
            lacks_choice.then(|| format!("broker {id} {OPEN}. {NODE_CHOICE}. Then finalize again"))
        }
        None => (!has_identity && may_have_logins(broker)).then(|| {
            format!(
                "broker {id} has a secured listener, and has not yet told the leading coordinator its node.authentication; \
                 start it if it is down, and try again"
            )
        }),
    })
}

fn is_required(state: &State) -> bool {
    state.feature_level(features::VERSION) >= LEVEL_OF_SAFE_DEFAULTS
}

fn may_have_logins(broker: &BrokerRecord) -> bool {
    broker.endpoints.iter().any(|endpoint| !matches!(endpoint.security_protocol.as_str(), "" | "PLAINTEXT"))
}

const OPEN: &str =
    "has logins and no node identity, so the ports between the nodes would give full access without a login";

#[cfg(test)]
mod tests {
    use thalweg_model::NodeId;
    use thalweg_proto::v1::record::Kind;
    use thalweg_proto::v1::{Endpoint, FeatureRecord, Record};

    use super::super::AccessReport;
    use super::*;

    fn cluster(level: u32, protocol: &str) -> State {
        let endpoints = vec![Endpoint { security_protocol: protocol.to_owned(), ..Endpoint::default() }];
        let broker = BrokerRecord { id: 1, epoch: 7, served_epoch: 7, endpoints, ..Default::default() };
        let mut state = State::default();
        for kind in [Kind::Feature(FeatureRecord { name: features::VERSION.to_owned(), level }), Kind::Broker(broker)] {
            state.replay_record(&Record { kind: Some(kind) }).unwrap();
        }
        state
    }

    #[test]
    fn a_broker_without_the_choice_registers_only_below_level_17() {
        let access = BrokerAccess { lacks_node_choice: true, ..Default::default() };
        assert_eq!([16, 17].map(|level| check_broker(&cluster(level, "SASL_SSL"), access).is_ok()), [true, false]);
        assert!(check_broker(&cluster(17, "SASL_SSL"), BrokerAccess::default()).is_ok());
    }

    #[test]
    fn level_17_waits_for_the_choice_of_every_broker_that_may_have_logins() {
        // The broker's protocol, its report's epoch and flag, the wanted level, and whether the caller has a certificate.
        for (protocol, report, level, has_identity, is_refused) in [
            ("SASL_SSL", Some((7, true)), 17, false, true),
            ("SASL_SSL", Some((7, true)), 17, true, true),
            ("SASL_SSL", Some((7, true)), 16, false, false),
            ("SASL_SSL", Some((7, false)), 17, false, false),
            ("SASL_SSL", Some((6, false)), 17, false, true),
            ("SSL", None, 17, false, true),
            ("SASL_SSL", None, 17, true, false),
            ("PLAINTEXT", None, 17, false, false),
        ] {
            let mut reports = AccessReports::default();
            if let Some((epoch, lacks_node_choice)) = report {
                let access = Some(BrokerAccess { lacks_node_choice, ..Default::default() });
                reports.record(NodeId(1), AccessReport { epoch, access });
            }
            let found = demand(&cluster(15, protocol), &reports, level, has_identity);
            assert_eq!(found.is_some(), is_refused, "{protocol}, {report:?}, {level}, {has_identity}");
        }
    }
}
