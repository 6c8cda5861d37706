//! Refuses a new broker that would open a secured cluster because its operator left out the security settings.
//!
//! Each broker has its own settings, and reports them with registrations, heartbeats and log reports. From level 14, those of a
//! heartbeat are stored. The reports in memory cover the lower levels, and the time before the first heartbeat.

pub(crate) mod node_choice;

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1::{BrokerAccess, BrokerRecord, KafkaError};

use super::error;
use super::state::State;

/// The last report of each broker to this coordinator.
#[derive(Debug, Default)]
pub(crate) struct AccessReports(BTreeMap<NodeId, AccessReport>);

#[derive(Clone, Copy, Debug)]
pub(crate) struct AccessReport {
    /// The settings change only with a restart, so a report is valid until the broker serves in a later epoch.
    pub epoch: i64,
    /// `None` from a release that does not report them.
    pub access: Option<BrokerAccess>,
}

impl AccessReports {
    pub(crate) fn record(&mut self, broker: NodeId, report: AccessReport) {
        self.0.insert(broker, report);
    }

    /// The report that came with the broker's present registration, or after it.
    pub(super) fn of_registration(&self, broker: &BrokerRecord) -> Option<&AccessReport> {
        self.report(broker).filter(|last| last.epoch == broker.epoch)
    }

    /// Judges a broker with empty log directories.
    ///
    /// # Errors
    /// `InvalidRegistration` is final. Any other code lasts until the running brokers have sent a heartbeat or are fenced.
    pub(crate) fn admit(&self, state: &State, new: BrokerAccess) -> Result<(), KafkaError> {
        // The first broker of a restored cluster chooses the settings, as in a new cluster.
        let recovery = recovery_epoch(state);
        let is_secured = |access: BrokerAccess| access.has_authorizer() || access.requires_login;
        let counts =
            |broker: &&BrokerRecord| broker.served_epoch > recovery || self.access(broker).is_some_and(is_secured);
        let brokers = Vec::from_iter(state.brokers().map(|(_, broker)| broker).filter(counts));
        self.admit_among(&brokers, state.security.has_acls(), new)
    }

    fn admit_among(&self, brokers: &[&BrokerRecord], has_acls: bool, new: BrokerAccess) -> Result<(), KafkaError> {
        if brokers.is_empty() || new.has_authorizer == Some(false) {
            return Ok(());
        }

        let enforcing =
            brokers.iter().filter(|broker| self.access(broker).is_some_and(|access| access.has_authorizer()));
        if let Some(broker) = enforcing.min_by_key(|broker| broker.fenced).filter(|_| !new.has_authorizer()) {
            let status = if broker.fenced { " (it is offline, and counts until it is removed)" } else { "" };
            return Err(refusal(&format!(
                "broker {} enforces ACLs{status}, and this broker would ignore them",
                broker.id
            )));
        }
        // An authorizer is no substitute for logins, because an ACL for `User:*` covers anonymous clients.
        if !new.requires_login && brokers.iter().all(|broker| self.requires_login(broker)) {
            return Err(refusal("all other brokers require a login, and this broker would serve anonymous clients"));
        }
        if new.has_authorizer() {
            return Ok(());
        }

        let is_awaited =
            |broker: &BrokerRecord| !broker.fenced && broker.access.is_none() && self.report(broker).is_none();
        if let Some(broker) = brokers.iter().find(|broker| is_awaited(broker)) {
            let message = format!("the leading coordinator waits for a heartbeat of broker {}", broker.id);
            return Err(error(ErrorCode::CoordinatorLoadInProgress, message));
        }
        if has_acls && brokers.iter().all(|broker| self.access(broker).is_none()) {
            return Err(refusal("the cluster stores ACLs, and this broker would ignore them"));
        }
        Ok(())
    }

    fn requires_login(&self, broker: &BrokerRecord) -> bool {
        let has_only_sasl = || broker.endpoints.iter().all(|endpoint| endpoint.security_protocol.starts_with("SASL_"));
        self.access(broker).map_or_else(has_only_sasl, |access| access.requires_login)
    }

    fn access(&self, broker: &BrokerRecord) -> Option<BrokerAccess> {
        // A broker that has left out its authorizer setting may register, but then stops without serving.
        let has_left_it_out = |last: &AccessReport| {
            last.epoch > broker.served_epoch
                && last.access.is_some_and(|access| access.has_authorizer.is_none())
                && broker.access.is_some_and(|access| access.has_authorizer())
        };
        self.report(broker).filter(|last| !has_left_it_out(last)).map_or(broker.access, |last| last.access)
    }

    fn report(&self, broker: &BrokerRecord) -> Option<&AccessReport> {
        self.0.get(&NodeId(broker.id)).filter(|last| last.epoch >= broker.served_epoch)
    }
}

/// The epoch of a broker that has reported its logs to a recovery, and has not registered since. 0 without a recovery.
pub(crate) fn recovery_epoch(state: &State) -> i64 {
    i64::try_from(state.recovery_index()).unwrap_or(i64::MAX)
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
    use thalweg_proto::v1::record::Kind;
    use thalweg_proto::v1::{Endpoint, Record};

    use super::*;

    const OPEN: BrokerAccess = BrokerAccess {
        has_authorizer: None,
        requires_login: false,
        is_private: false,
        lacks_node_choice: false,
        opens_without_acls: false,
    };
    const ACLS: BrokerAccess = BrokerAccess { has_authorizer: Some(true), ..OPEN };
    const LOGIN: BrokerAccess = BrokerAccess { requires_login: true, ..OPEN };

    fn broker(protocol: &str, access: Option<BrokerAccess>, fenced: bool) -> BrokerRecord {
        let endpoints = vec![Endpoint { security_protocol: protocol.to_owned(), ..Endpoint::default() }];
        BrokerRecord { id: 1, epoch: 7, served_epoch: 7, fenced, endpoints, access, ..Default::default() }
    }

    fn code(result: Result<(), KafkaError>) -> i32 {
        result.err().map_or(0, |error| error.code)
    }

    #[test]
    fn current_reports_decide_before_stored_settings_and_stored_acls() {
        let (admitted, waits, refused) = (0, 14, 119);
        // The other broker's report and stored settings, whether it is fenced, and the results without and with ACLs.
        for (report, stored, fenced, expected) in [
            (Some((7, Some(ACLS))), None, false, [refused, refused]),
            (Some((7, Some(ACLS))), Some(OPEN), true, [refused, refused]),
            (Some((7, Some(OPEN))), Some(ACLS), false, [admitted, admitted]),
            (Some((8, Some(OPEN))), Some(ACLS), true, [refused, refused]),
            (Some((7, None)), None, false, [admitted, refused]),
            (Some((6, Some(OPEN))), None, false, [waits, waits]),
            (Some((6, Some(OPEN))), Some(ACLS), true, [refused, refused]),
            (None, Some(OPEN), false, [admitted, admitted]),
            (None, None, false, [waits, waits]),
            (None, None, true, [admitted, refused]),
        ] {
            let other = broker("PLAINTEXT", stored, fenced);
            let mut reports = AccessReports::default();
            if let Some((epoch, access)) = report {
                reports.record(NodeId(1), AccessReport { epoch, access });
            }

            let found = [false, true].map(|has_acls| code(reports.admit_among(&[&other], has_acls, OPEN)));
            assert_eq!(found, expected, "{report:?}, {stored:?}, fenced: {fenced}");
        }
    }

    #[test]
    fn a_broker_that_has_not_served_counts_once_it_reports_an_authorizer_or_logins() {
        let mut state = State::default();
        let registered = BrokerRecord { epoch: 8, served_epoch: 0, ..broker("SASL_SSL", None, true) };
        state.replay_record(&Record { kind: Some(Kind::Broker(registered)) }).unwrap();

        for (access, expected) in [(None, 0), (Some(OPEN), 0), (Some(ACLS), 119), (Some(LOGIN), 119)] {
            let mut reports = AccessReports::default();
            reports.record(NodeId(1), AccessReport { epoch: 7, access });
            assert_eq!(code(reports.admit(&state, OPEN)), expected, "{access:?}");
        }
    }

    #[test]
    fn a_new_broker_may_not_bring_the_first_listener_without_a_login() {
        let reports = AccessReports::default();
        assert_eq!(code(reports.admit_among(&[], true, OPEN)), 0);

        for (protocol, stored, expected) in
            [("SSL", Some(LOGIN), 119), ("SSL", Some(OPEN), 0), ("SSL", None, 0), ("SASL_SSL", None, 119)]
        {
            let other = broker(protocol, stored, true);
            let explicit = BrokerAccess { has_authorizer: Some(false), ..OPEN };
            let found = [OPEN, ACLS, LOGIN, explicit].map(|new| code(reports.admit_among(&[&other], false, new)));
            assert_eq!(found, [expected, expected, 0, 0], "{protocol}, {stored:?}");
        }
    }
}
