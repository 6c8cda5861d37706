//! OAuth 2.0 access tokens: brokers validate them as JWTs (KIP-768), and clients obtain them.

mod endpoint;
mod groups;
mod key_set;
mod signatures;
#[cfg(test)]
mod tests;
mod token_source;
mod validation;

pub use endpoint::{Endpoint, FetchError};
pub use groups::ClaimedGroups;
pub use key_set::DroppedKey;
pub use key_set::KeySet;
pub use token_source::TokenSource;
pub use validation::TokenRefusal;
pub use validation::{Grant, TokenError, TokenRules};
