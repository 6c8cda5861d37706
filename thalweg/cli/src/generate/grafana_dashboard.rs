//! `thalweg generate grafana-dashboard`.

use serde_json::{Value, json};

use super::catalog::{Kind, PANELS, Panel};
use super::clusters::{LABELS, keep_apart, matchers, select};

pub(super) fn dashboard() -> String {
    let mut panels = Vec::new();
    let (mut x, mut y, mut row_height) = (0, 0, 0);
    for (id, panel) in (1..).zip(PANELS) {
        let (width, height) = match panel.kind {
            Kind::Number => (6, 4),
            Kind::Lines => (12, 8),
        };
        if x + width > COLUMNS {
            (x, y) = (0, y + row_height);
        }
        panels.push(grafana_panel(id, panel, &json!({"x": x, "y": y, "w": width, "h": height})));
        (x, row_height) = (x + width, height);
    }
    let whole = json!({
        "uid": "thalweg",
        "title": "Thalweg",
        "schemaVersion": 39,
        "editable": true,
        "refresh": "10s",
        "time": {"from": "now-30m", "to": "now"},
        "templating": {"list": Vec::from_iter((0..LABELS.len()).map(variable))},
        "panels": panels,
    });
    // A tree of our own always has a text.
    format!("{whole:#}\n")
}

/// The variable of the label at `index`. It offers the values that fit the variables before it.
fn variable(index: usize) -> Value {
    let (label, name) = LABELS[index];
    let selector = format!("job=\"thalweg\",{}", matchers(&LABELS[..index]));
    json!({
        "name": name,
        "type": "query",
        "datasource": source(),
        "query": format!("label_values(up{{{}}}, {label})", selector.trim_end_matches(',')),
        // When the time range changes.
        "refresh": 2,
        "includeAll": true,
        // Also matches series without the label.
        "allValue": ".*",
        "current": {"text": "All", "value": "$__all"},
    })
}

fn source() -> Value {
    json!({"type": "prometheus", "uid": "prometheus"})
}

fn grafana_panel(id: usize, panel: &Panel, place: &Value) -> Value {
    let source = source();
    let cluster = LABELS.map(|(label, _)| format!("{{{{{label}}}}}")).join(" ");
    let targets = ('A'..).zip(panel.lines).map(|(name, (expression, legend))| {
        let expression = select(&keep_apart(expression));
        let legend = if legend.contains("{{instance}}") { (*legend).to_owned() } else { format!("{legend} {cluster}") };
        json!({"refId": name.to_string(), "expr": expression, "legendFormat": legend, "datasource": source})
    });
    json!({
        "id": id,
        "type": match panel.kind { Kind::Number => "stat", Kind::Lines => "timeseries" },
        "title": panel.title,
        "gridPos": place,
        "datasource": source,
        "fieldConfig": {"defaults": {"unit": panel.unit, "min": 0}, "overrides": []},
        "targets": targets.collect::<Vec<_>>(),
    })
}

/// How wide Grafana's grid is.
const COLUMNS: i32 = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panels_do_not_overlap_and_stay_in_the_grid() {
        let whole: Value = serde_json::from_str(&dashboard()).unwrap();
        let mut taken = std::collections::BTreeSet::new();
        for panel in whole["panels"].as_array().unwrap() {
            let at = |name: &str| panel["gridPos"][name].as_i64().unwrap();
            assert!(at("x") + at("w") <= i64::from(COLUMNS), "{panel}");
            for x in at("x")..at("x") + at("w") {
                for y in at("y")..at("y") + at("h") {
                    assert!(taken.insert((x, y)), "{panel}");
                }
            }
        }
    }
}
