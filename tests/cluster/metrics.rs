//! What dashboards, alerts and docs name is on the page of a node that works.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use thalweg_tests::{Cli, Node, registry, unique, until_value};

fn folder() -> PathBuf {
    // Where the tests run, not where they were built.
    let here = std::env::var_os("CARGO_MANIFEST_DIR").map_or_else(|| PathBuf::from("."), PathBuf::from);
    here.join("..")
}

/// Words that look like metrics of ours.
fn named(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    let ours = words.filter(|word| word.starts_with("thalweg_") || word.starts_with("process_"));
    ours.map(str::to_owned).collect()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Goal: no panel or alert refers to a metric that does not exist. Method: a node with a topic and a group that is
/// behind; every name in the generated files and in docs/reference/metrics.md must be on its page.
#[test]
fn every_metric_that_is_named_anywhere_is_on_the_page() {
    let node = Node::start_with_registry(&[]);
    registry::register(&node.registry_url(), "s", "R");
    let cli = Cli::at(node.addr());
    let topic = unique("t");
    cli.ok_with(&format!("topic produce {topic}"), b"a\nb\nc\n");
    assert_eq!(cli.ok(&format!("topic consume {topic} -G g -c 1")).out, "a\n");
    cli.ok(&format!("topic consume {topic} -G workers --share -c 1"));
    cli.ok(&format!("topic alter {topic} --set retention.groups=g"));
    // Measures the holds before the first check of retention.
    cli.ok(&format!("topic why-kept {topic}"));
    cli.ok_with("topic produce trimmed -p 0", b"a\nb\nc\n");
    cli.ok("group seek overtaken -t trimmed --to 0");
    cli.ok("topic trim trimmed:0 --to 1");
    cli.ok("group alter new --set offsets.policy=kafka");
    let properties = node.data_dir().join("no-commits.properties");
    fs::write(&properties, "enable.auto.commit=false\n").unwrap();
    let _member_without_offset =
        cli.start(&format!("topic consume trimmed -G new -o end --command-config {}", properties.display()));
    cli.ok("topic consume trimmed -G waiting -c 1");
    cli.ok("group pause waiting");
    cli.ok("limit set team --prefix slow --partitions 9 --bytes 1GiB");
    cli.ok("quota set --default-user --produce 1");
    cli.ok("topic produce slow --value a");
    cli.ok("quota delete --default-user");

    let lag = format!("thalweg_group_lag_records{{group=\"g\",topic=\"{topic}\"}}");
    // Lags are left out while the coordinator does not answer, and disks are looked at a moment after the start.
    let late = [&lag, "\nthalweg_log_dir_free_bytes{", "group_deleted_records{group=\"overtaken", "without_offset{"];
    let is_whole =
        |page: &String| late.iter().chain(&["paused{group=\"waiting", "limit_bytes{"]).all(|part| page.contains(part));
    let page = until_value("the lag and the free bytes", || node.http_get("/metrics?tier=partition"), is_whole);
    let samples = page.lines().filter(|line| !line.starts_with('#'));
    let on_page: BTreeSet<&str> = samples.filter_map(|line| line.split(['{', ' ']).next()).collect();
    let is_there = |name: &str| {
        // Docs leave out what OpenMetrics appends.
        ["", "_total", "_count"].iter().any(|suffix| on_page.contains(format!("{name}{suffix}").as_str()))
    };
    for file in ["deploy/monitoring/dashboard.json", "deploy/monitoring/alerts.yaml"] {
        let names = named(&read(&folder().join(file)));
        assert!(names.len() > 8, "{file} names {names:?}");
        // Only a node with TLS has the first, which the tests of secured nodes read, and only a saturated one the second.
        let conditional = ["thalweg_certificate_remaining_seconds", "thalweg_saturated_client_percent"];
        let expected = names.iter().filter(|name| !conditional.contains(&name.as_str()));
        let missing: Vec<_> = expected.filter(|name| !on_page.contains(name.as_str())).collect();
        assert!(missing.is_empty(), "{file} names {missing:?}, which no node has:\n{page}");
    }
    let monitoring = read(&folder().join("docs/reference/metrics.md"));
    let rows: Vec<&str> = monitoring.lines().filter(|line| line.starts_with("| `thalweg_")).collect();
    assert!(rows.len() > 20, "{rows:?}");
    let missing: Vec<_> = named(&rows.join("\n")).into_iter().filter(|name| !is_there(name)).collect();
    assert!(missing.is_empty(), "docs/reference/metrics.md names {missing:?}, which no node has:\n{page}");

    // Without the bucket of everything a quantile is no number.
    let histograms = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" histogram"));
    let histograms: Vec<&str> = histograms.collect();
    assert!(histograms.contains(&"thalweg_coordinator_commit_seconds"), "{histograms:?}");
    for name in histograms {
        assert!(page.contains(&format!("{name}_bucket{{le=\"+Inf\"}}")), "{name}: {page}");
    }

    let behind = page.lines().find_map(|line| line.strip_prefix(&lag)).unwrap_or_else(|| panic!("{lag}: {page}"));
    assert_eq!(behind.trim(), "2");
    let small = node.http_get("/metrics");
    assert!(!small.contains("thalweg_group_lag") && small.contains("thalweg_partitions_under_min_isr 0"), "{small}");
    assert!(!node.http_get("/metrics?tier=topic").contains("thalweg_partition_high_watermark"));
}
