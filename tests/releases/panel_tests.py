"""Prints a test for promtool: at Prometheus's default interval, each query of the dashboard has a value for each selected cluster."""

import json
import re
from pathlib import Path

DASHBOARD = json.loads((Path(__file__).resolve().parents[2] / "deploy/monitoring/dashboard.json").read_text())
QUERIES = [target["expr"] for panel in DASHBOARD["panels"] for target in panel["targets"]]
# The first differs from each other one by a single label.
CLUSTERS = [("a", "a", "a"), ("b", "a", "a"), ("a", "b", "a"), ("a", "a", "b"), ("", "", "")]
LABELS = ("cluster", "namespace", "app_kubernetes_io_instance")


def labels(cluster):
    return ",".join(f'{label}="{value}"' for label, value in zip(LABELS, cluster, strict=True) if value)


def question(query, selected, expected):
    for variable in DASHBOARD["templating"]["list"]:
        query = query.replace(f"${variable['name']}", selected or variable["allValue"])
    samples = [{"labels": f"{{{labels(cluster)}}}", "value": 1} for cluster in expected]
    return {"expr": f"group by ({', '.join(LABELS)}) ({query})", "eval_time": "10m7s", "exp_samples": samples}


series = [
    {"series": f'{name}{{job="thalweg",le="+Inf",{labels(cluster)}}}', "values": "0+10x20"}
    for name in sorted({name for query in QUERIES for name in re.findall(r"(?:thalweg|process)_\w+", query)})
    for cluster in CLUSTERS
]
questions = [question(query, *choice) for query in QUERIES for choice in [(None, CLUSTERS), ("a", CLUSTERS[:1])]]
print(json.dumps({"tests": [{"interval": "1m", "input_series": series, "promql_expr_test": questions}]}))
