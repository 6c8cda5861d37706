//! Cluster links.

pub(super) mod table;

use thalweg_model::ErrorCode;
use thalweg_proto::v1::{LinkChange, Record};

use super::context::Context;
use super::state::State;
use super::{Outcome, error};

pub(super) fn decide(_: &State, _: &Context, _: &LinkChange) -> (Outcome, Vec<Record>) {
    (Outcome::Refused(error(ErrorCode::InvalidRequest, "there is no such link")), Vec::new())
}
