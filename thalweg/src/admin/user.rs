//! Users in reports.

use serde_json::{Value, json};
use thalweg_client::admin::User;

pub fn to_json(user: &User) -> Value {
    let credentials = user.credentials.iter();
    let credentials = credentials.map(|(kind, count)| json!({ "mechanism": kind.name(), "iterations": count }));
    json!({ "name": user.name, "credentials": credentials.collect::<Vec<_>>() })
}
