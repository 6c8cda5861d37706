//! Waits until a restore from a bucket would bring back what a test has written.

use serde_json::Value;

use crate::cli::Ran;
use crate::{Cli, unique};

/// Until the cluster has committed the upload of partition 0 of each topic up to its offset, and the bucket has a backup that is
/// newer than this call. Returns the report of `cluster restore --from`.
pub fn await_restorable(cluster: &Cli, url: &str, ends: &[(&str, i64)]) -> Value {
    let marker = unique("marker");
    cluster.ok(&format!("topic create {marker}"));
    // A restore also takes objects whose commit is still under way.
    for (name, end) in ends {
        cluster.run_until(&format!("topic describe {name} --format json"), |ran| {
            let described: Value = serde_json::from_str(&ran.out).unwrap_or_default();
            ran.code == 0 && described[0]["partitions"][0]["tier"]["uploaded_end_offset"].as_i64().unwrap_or(0) == *end
        });
    }
    let cli = cluster.without_brokers();
    // Without --yes the command only reports.
    let line = format!("cluster restore --from {url} --data-dir {} --format json", cli.home().display());
    let report = |ran: &Ran| serde_json::from_str::<Value>(&ran.out).unwrap_or_default();
    report(&cli.run_until(&line, |ran| {
        let report = report(ran);
        let has_ends = ends.iter().all(|(name, end)| topic(&report, name)["partitions"][0]["end_offset"] == *end);
        has_ends && topic(&report, &marker)["newer_than_backup"] == false
    }))
}

/// From the report of `cluster restore --from`; null if it has no such topic.
pub fn topic(report: &Value, name: &str) -> Value {
    report["topics"].as_array().into_iter().flatten().find(|topic| topic["name"] == name).cloned().unwrap_or_default()
}
