//! Counts open connections, in total and by address.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::machine::network::connection_limits::{ConnectionRates, Holder};

/// The limits on the number of connections.
#[derive(Debug)]
pub(crate) struct ConnectionLimits {
    pub(super) total_max: usize,
    per_address_max: usize,
    /// In place of `per_address_max`.
    overrides: BTreeMap<IpAddr, usize>,
    open: Mutex<Open>,
    pub(super) rates: Mutex<ConnectionRates>,
}

#[derive(Debug, Default)]
struct Open {
    total: usize,
    by_address: HashMap<IpAddr, usize>,
}

/// Counts as one connection until dropped.
pub(super) struct Slot {
    limits: Arc<ConnectionLimits>,
    address: IpAddr,
}

impl ConnectionLimits {
    pub(crate) fn new(
        total_max: usize,
        per_address_max: usize,
        overrides: BTreeMap<IpAddr, usize>,
    ) -> Arc<ConnectionLimits> {
        let (open, rates) = Default::default();
        Arc::new(ConnectionLimits { total_max, per_address_max, overrides, open, rates })
    }

    /// # Errors
    /// The holder that has too many connections: the address, or `owner` as a whole.
    pub(super) fn admit(self: &Arc<Self>, owner: Holder, address: IpAddr) -> Result<Slot, Holder> {
        self.admit_up_to(self.total_max, owner, address)
    }

    /// As [`ConnectionLimits::admit`], with another limit on the total.
    pub(super) fn admit_up_to(
        self: &Arc<Self>,
        total_max: usize,
        owner: Holder,
        address: IpAddr,
    ) -> Result<Slot, Holder> {
        let mut open = self.open.lock();
        if open.total >= total_max {
            return Err(owner);
        }
        let of_address = open.by_address.get(&address).copied().unwrap_or(0);
        if of_address >= self.overrides.get(&address).copied().unwrap_or(self.per_address_max) {
            return Err(Holder::Address(address));
        }
        open.by_address.insert(address, of_address + 1);
        open.total += 1;
        Ok(Slot { limits: Arc::clone(self), address })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut open = self.limits.open.lock();
        open.total -= 1;
        if let Some(of_address) = open.by_address.get_mut(&self.address) {
            *of_address -= 1;
            if *of_address == 0 {
                open.by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([127, 0, 0, last])
    }

    #[test]
    fn a_connection_counts_until_it_ends() {
        let limits = ConnectionLimits::new(3, 2, BTreeMap::new());
        let admit = |last| limits.admit(Holder::Broker, address(last));
        let first = admit(1).unwrap();
        let _second = admit(1).unwrap();
        assert_eq!(admit(1).err(), Some(Holder::Address(address(1))));
        let _other = admit(2).unwrap();
        assert_eq!(admit(3).err(), Some(Holder::Broker));
        drop(first);
        assert!(admit(1).is_ok());
        assert_eq!(limits.open.lock().total, 2);
    }

    #[test]
    fn refusals_leave_nothing_behind() {
        let limits = ConnectionLimits::new(10, 0, BTreeMap::new());
        assert!(limits.admit(Holder::Broker, address(1)).is_err());
        assert_eq!(limits.open.lock().total, 0);
    }
}
