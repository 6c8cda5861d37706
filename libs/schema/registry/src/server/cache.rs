//! A cache of bounded weight that keeps what was used recently.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Mutex, PoisonError};

pub(super) struct Cache<K, V> {
    generations: Mutex<Generations<K, V>>,
    /// Of one generation, unless it has only one entry.
    weight_max: usize,
}

struct Generations<K, V> {
    young: HashMap<K, (V, usize)>,
    young_weight: usize,
    old: HashMap<K, (V, usize)>,
}

impl<K: Hash + Eq + Copy, V: Clone> Cache<K, V> {
    pub(super) fn new(weight_max: usize) -> Cache<K, V> {
        let generations = Generations { young: HashMap::new(), young_weight: 0, old: HashMap::new() };
        Cache { generations: Mutex::new(generations), weight_max: weight_max / 2 }
    }

    pub(super) fn get(&self, key: &K) -> Option<V> {
        let mut generations = self.generations.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((value, _)) = generations.young.get(key) {
            return Some(value.clone());
        }
        let (value, weight) = generations.old.remove(key)?;
        drop(generations);
        self.insert(*key, value.clone(), weight);
        Some(value)
    }

    pub(super) fn insert(&self, key: K, value: V, weight: usize) {
        // Declared first, so that it is freed after the lock is released.
        let _evicted;
        let generations = &mut *self.generations.lock().unwrap_or_else(PoisonError::into_inner);
        if generations.young_weight + weight > self.weight_max {
            _evicted = std::mem::replace(&mut generations.old, std::mem::take(&mut generations.young));
            generations.young_weight = 0;
        }
        generations.young_weight += weight;
        generations.young.insert(key, (value, weight));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_in_use_outlives_the_others() {
        let cache = Cache::new(8);
        for key in 0..100 {
            cache.insert(key, key, 1);
            assert_eq!(cache.get(&0), Some(0));
        }
        assert!((1..90).all(|key| cache.get(&key).is_none()));
    }
}
