//! Links between two clusters. [`thalweg_tests::link`] starts them.

mod copying;
mod following;
mod promotion;
