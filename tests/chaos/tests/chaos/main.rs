//! The checkers of histories find what is planted.

mod planted;
mod planted_transactions;
