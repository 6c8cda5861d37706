//! The collections of the registries. A clone shares all entries, and a later change copies only the entry that it touches.

use std::borrow::Borrow;

pub(super) type Map<K, V> = rpds::RedBlackTreeMapSync<K, V>;
pub(super) type Set<T> = rpds::RedBlackTreeSetSync<T>;

/// Changes the value under `key`, which starts as the default. The key is copied only if it is new.
pub(super) fn upsert<K, Q, V, R>(map: &mut Map<K, V>, key: &Q, change: impl FnOnce(&mut V) -> R) -> R
where
    K: Ord + Clone + Borrow<Q>,
    Q: Ord + ToOwned<Owned = K> + ?Sized,
    V: Clone + Default,
{
    if let Some(value) = map.get_mut(key) {
        return change(value);
    }
    let mut value = V::default();
    let result = change(&mut value);
    map.insert_mut(key.to_owned(), value);
    result
}

/// Changes the value under `key`, if there is one, and removes it if `change` returns `true`: nothing is left of it.
pub(super) fn shrink<K, Q, V>(map: &mut Map<K, V>, key: &Q, change: impl FnOnce(&mut V) -> bool)
where
    K: Ord + Clone + Borrow<Q>,
    Q: Ord + ?Sized,
    V: Clone,
{
    if map.get_mut(key).is_some_and(change) {
        map.remove_mut(key);
    }
}
