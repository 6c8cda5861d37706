//! `thalweg generate prometheus-alerts`.

use serde_json::{Value, json};
use thalweg_admin::failure::Failure;

use super::catalog::{ALERTS, Alert};
use super::clusters::keep_apart;
use crate::shared::output::yaml;

pub(super) fn alerts() -> Result<String, Failure> {
    let rules = ALERTS.iter().map(|Alert { name, expression, lasting, severity, summary, remedy }| {
        json!({
            "alert": name,
            "expr": keep_apart(expression),
            "for": lasting,
            "labels": {"severity": severity},
            "annotations": {"summary": summary, "remedy": remedy},
        })
    });
    let groups = yaml(&json!({"groups": [{"name": "thalweg", "rules": rules.collect::<Value>()}]}))?;
    Ok(format!("# Written by `thalweg generate prometheus-alerts`.\n{groups}"))
}
