//! The pace of new client connections (KIP-612), and the limits that have refused clients recently.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::MonoTime;

/// The clients that share a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Holder {
    Broker,
    /// By its position in the configuration.
    Listener(usize),
    Address(IpAddr),
}

/// What a limit bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    Connections,
    CreationRate,
    Descriptors,
    UnfinishedLogins,
}

pub(crate) type Limit = (Resource, Holder);

/// One token bucket for each holder. A full bucket allows a second's connections at once.
#[derive(Debug, Default)]
pub(crate) struct ConnectionRates {
    /// A missing bucket is full.
    full_at: BTreeMap<Holder, MonoTime>,
    swept_at: MonoTime,
}

/// When each limit last refused a client.
#[derive(Debug, Default)]
pub(crate) struct Refusals(BTreeMap<Limit, MonoTime>);

impl ConnectionRates {
    /// Charges one connection to each holder, given with its connections per second. Returns how long the connection must wait.
    ///
    /// # Errors
    /// The holder whose wait would be too long. Nothing is charged, so one address cannot use up the broker's rate.
    pub(crate) fn charge(&mut self, now: MonoTime, rates: &[(Holder, u32)]) -> Result<Duration, Holder> {
        if now.since(self.swept_at) >= SECOND {
            self.full_at.retain(|_, full_at| *full_at > now);
            self.swept_at = now;
        }
        let (mut charged, mut longest) = (Vec::new(), Duration::ZERO);
        for &(holder, per_second) in rates {
            let full_at = self.full_at.get(&holder).map_or(now, |at| now.max(*at)).plus(SECOND / per_second.max(1));
            let wait = full_at.since(now).saturating_sub(SECOND);
            let wait_max = match holder {
                Holder::Address(_) => SECOND,
                Holder::Broker | Holder::Listener(_) => SHARED_WAIT_MAX,
            };
            if wait > wait_max {
                return Err(holder);
            }
            longest = longest.max(wait);
            charged.extend((full_at > now).then_some((holder, full_at)));
        }
        self.full_at.extend(charged);
        Ok(longest)
    }
}

impl Refusals {
    /// Returns whether the limit is newly listed.
    pub(crate) fn note(&mut self, now: MonoTime, limit: Limit) -> bool {
        self.0.retain(|_, at| now.since(*at) < RECENT);
        let is_left_out = matches!(limit.1, Holder::Address(_)) && self.0.len() >= ADDRESS_COUNT_MAX;
        (!is_left_out || self.0.contains_key(&limit)) && self.0.insert(limit, now).is_none()
    }

    pub(crate) fn recent(&self, now: MonoTime) -> Vec<Limit> {
        self.0.iter().filter(|(_, at)| now.since(**at) < RECENT).map(|(limit, _)| *limit).collect()
    }
}

const SECOND: Duration = Duration::from_secs(1);
/// Half of the clients' default `socket.connection.setup.timeout.ms`.
const SHARED_WAIT_MAX: Duration = Duration::from_secs(5);
const RECENT: Duration = Duration::from_secs(10);
const ADDRESS_COUNT_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> Holder {
        Holder::Address(IpAddr::from([10, 0, 0, last]))
    }

    fn at(ms: u64) -> MonoTime {
        MonoTime::ZERO.plus_ms(ms)
    }

    #[test]
    fn an_address_over_its_rate_waits_and_is_then_refused_at_no_cost_to_others() {
        let mut rates = ConnectionRates::default();
        let mut wait_ms =
            |last| rates.charge(at(0), &[(Holder::Broker, 5), (address(last), 2)]).map(|wait| wait.as_millis());
        assert_eq!([1; 4].map(&mut wait_ms), [0, 0, 500, 1_000].map(Ok));
        assert!((0..100).all(|_| wait_ms(1) == Err(address(1))));
        assert_eq!([2, 3].map(wait_ms), [0, 200].map(Ok));
    }

    #[test]
    fn a_storm_gets_the_rate_and_leaves_nothing_behind() {
        let mut rates = ConnectionRates::default();
        let starts =
            (0..60_000).filter_map(|ms| Some(at(ms).plus(rates.charge(at(ms), &[(Holder::Broker, 10)]).ok()?)));
        assert_eq!(starts.filter(|start| *start <= at(60_000)).count(), 610);
        assert_eq!(rates.charge(at(66_000), &[(address(1), i32::MAX.unsigned_abs())]), Ok(Duration::ZERO));
        assert!(rates.full_at.is_empty());
    }

    #[test]
    fn refusals_expire_and_many_addresses_do_not_hide_a_full_broker() {
        let (mut refusals, full) = (Refusals::default(), (Resource::Connections, Holder::Broker));
        let listed = (0..100).filter(|last| refusals.note(at(0), (Resource::Connections, address(*last))));
        assert_eq!(listed.count(), ADDRESS_COUNT_MAX);
        assert_eq!([0, 5_000].map(|ms| refusals.note(at(ms), full)), [true, false]);
        assert_eq!(refusals.recent(at(10_000)), [full]);
        assert!(refusals.recent(at(15_000)).is_empty());
    }
}
