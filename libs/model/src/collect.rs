//! Collects into B-trees with little generated code.

pub trait CollectTree: Iterator + Sized {
    /// Collects into a `BTreeMap` or `BTreeSet` by inserting each item. The last value of a key stays, as with `collect`.
    ///
    /// `collect` is faster for large inputs, but each call compiles its own copy of the standard library's sort.
    fn collect_tree<C: Default + Extend<Self::Item>>(self) -> C {
        let mut tree = C::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}
