//! `thalweg generate grafana-dashboard`.

use serde_json::{Value, json};

use super::catalog::{Kind, PANELS, Panel};

pub fn dashboard() -> String {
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
        "panels": panels,
    });
    // A tree of our own always has a text.
    format!("{whole:#}\n")
}

fn grafana_panel(id: usize, panel: &Panel, place: &Value) -> Value {
    let source = json!({"type": "prometheus", "uid": "prometheus"});
    let targets = ('A'..).zip(panel.lines).map(|(name, (expression, legend))| {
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
