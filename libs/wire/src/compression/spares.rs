//! Keeps decoders and buffers between batches. Setting one up can cost more than decoding a small batch.

use std::ops::{Deref, DerefMut};
use std::sync::Mutex;

/// Up to [`COUNT_MAX`] unused values of [`BYTES_MAX`] each, shared by all threads.
pub(super) struct Spares<T>(Mutex<Vec<T>>);

pub(super) trait Reusable: Default + 'static {
    fn spares() -> &'static Spares<Self>;
    fn allocated_bytes(&self) -> usize;
}

/// A value that returns to its spares when it is dropped. It still holds the last user's state and bytes.
pub(super) struct Lent<T: Reusable>(Option<T>);

impl<T> Spares<T> {
    pub(super) const fn new() -> Spares<T> {
        Spares(Mutex::new(Vec::new()))
    }
}

impl<T: Reusable> Lent<T> {
    pub(super) fn take() -> Lent<T> {
        let spare = T::spares().0.lock().ok().and_then(|mut spares| spares.pop());
        Lent(Some(spare.unwrap_or_default()))
    }
}

impl<T: Reusable> Deref for Lent<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect("only `drop` takes the value")
    }
}

impl<T: Reusable> DerefMut for Lent<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.as_mut().expect("only `drop` takes the value")
    }
}

impl<T: Reusable> Drop for Lent<T> {
    fn drop(&mut self) {
        if let Some(value) = self.0.take().filter(|value| value.allocated_bytes() <= BYTES_MAX)
            && let Ok(mut spares) = T::spares().0.lock()
            && spares.len() < COUNT_MAX
        {
            spares.push(value);
        }
    }
}

const COUNT_MAX: usize = 8;
/// LZ4's largest block, which franz-go declares. The zstd window of Kafka's default level is half of it.
const BYTES_MAX: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Weight(usize);

    impl Reusable for Weight {
        fn spares() -> &'static Spares<Weight> {
            static SPARES: Spares<Weight> = Spares::new();
            &SPARES
        }

        fn allocated_bytes(&self) -> usize {
            self.0
        }
    }

    #[test]
    fn only_a_bounded_number_of_small_values_is_kept() {
        let mut lent: Vec<Lent<Weight>> = (0..20).map(|_| Lent::take()).collect();
        for (index, value) in lent.iter_mut().enumerate() {
            **value = Weight(BYTES_MAX + index % 2);
        }
        drop(lent);

        let again: Vec<Lent<Weight>> = (0..20).map(|_| Lent::take()).collect();
        let reused: Vec<usize> = again.iter().map(|value| value.allocated_bytes()).filter(|bytes| *bytes > 0).collect();
        assert_eq!(reused, [BYTES_MAX; COUNT_MAX]);
    }
}
