//! This broker's use of the client quotas, behind one lock that only clients with a quota take.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::config::{Properties, keys};
use crate::machine::api::quota::QuotaBuckets;

pub(crate) struct SharedBuckets(Mutex<QuotaBuckets>);

impl SharedBuckets {
    pub(crate) fn new(properties: &Properties) -> SharedBuckets {
        let window = Duration::from_secs(properties.read(keys::QUOTA_WINDOW_SIZE_SECONDS));
        SharedBuckets(Mutex::new(QuotaBuckets::new(window, &rand::random())))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, QuotaBuckets> {
        self.0.lock()
    }
}
