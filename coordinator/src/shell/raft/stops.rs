//! Which coordinators have announced their stop, so that their silence is not logged as a fault. No decision depends on it.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tonic::metadata::{MetadataMap, MetadataValue};

pub(crate) struct Stops {
    /// Names this process in its calls of Identify.
    process: u64,
    /// By coordinator id, the process that stops. `None` for a node that is being removed.
    planned: Mutex<BTreeMap<u64, Option<u64>>>,
}

impl Stops {
    pub(crate) fn new() -> Stops {
        Stops { process: rand::random(), planned: Mutex::default() }
    }

    pub(crate) fn is_planned(&self, id: u64) -> bool {
        self.planned.lock().contains_key(&id)
    }

    /// Coordinator `id` is being removed. Once its certificate is revoked, it can announce nothing.
    pub(crate) fn expect_removal(&self, id: u64) {
        self.planned.lock().insert(id, None);
    }

    /// Adds this process to a call of Identify.
    pub(crate) fn introduce(&self, headers: &mut MetadataMap) {
        headers.insert(PROCESS, MetadataValue::from(self.process));
    }

    /// Makes a call of Identify announce the stop of this process.
    pub(crate) fn announce(headers: &mut MetadataMap) {
        headers.insert(STOPPING, MetadataValue::from_static("1"));
    }

    /// Coordinator `id` has called Identify. A call that its announcement has overtaken does not withdraw that.
    pub(crate) fn called(&self, id: u64, headers: &MetadataMap) {
        let process: Option<u64> = headers.get(PROCESS).and_then(|value| value.to_str().ok()?.parse().ok());
        let mut planned = self.planned.lock();
        if headers.contains_key(STOPPING) {
            planned.insert(id, process);
        } else if planned.get(&id) != Some(&process) {
            planned.remove(&id);
        }
    }
}

const PROCESS: &str = "thalweg-process";
const STOPPING: &str = "thalweg-stopping";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announcement_holds_until_another_process_calls() {
        let (own, first, second) = (Stops::new(), Stops::new(), Stops::new());
        let is_planned_after = |caller: &Stops, is_stopping: bool| {
            let mut headers = MetadataMap::new();
            caller.introduce(&mut headers);
            if is_stopping {
                Stops::announce(&mut headers);
            }
            own.called(2, &headers);
            own.is_planned(2)
        };
        assert!(!is_planned_after(&first, false));
        assert!(is_planned_after(&first, true));
        assert!(is_planned_after(&first, false), "a late call");
        assert!(!is_planned_after(&second, false));
    }
}
