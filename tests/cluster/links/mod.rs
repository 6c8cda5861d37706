//! Links between two clusters. [`thalweg_tests::link`] starts them.

mod following;
mod promotion;
