//! The counters belong to the process, so their test has a process of its own.

use std::process::Command;

use thalweg_bucket::{Bucket, counters};

#[tokio::test]
async fn requests_errors_and_bytes_are_counted_by_kind() {
    if std::env::var_os(IS_ALONE).is_none() {
        return run_alone("counters::requests_errors_and_bytes_are_counted_by_kind");
    }
    let bucket = Bucket::in_memory();
    bucket.put("a", vec!["0123".into(), "45".into()]).await.unwrap();
    bucket.create("a", "refused".into()).await.unwrap();
    bucket.get_range("a", 1..3).await.unwrap();
    bucket.get("missing").await.unwrap_err();
    bucket.list("", None).await.unwrap();
    bucket.folders("").await.unwrap();
    bucket.delete(vec!["a".to_owned(), "missing".to_owned()]).await.unwrap();
    let found = counters().map(|counter| (counter.kind, counter.requests, counter.errors, counter.bytes));
    assert_eq!(found, [("put", 2, 0, 6), ("get", 3, 1, 8), ("list", 2, 0, 0), ("delete", 1, 0, 0)]);
}

/// Runs the test `name` in a child process that runs no other.
fn run_alone(name: &str) {
    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", name]).env(IS_ALONE, "1").output().unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    // A name that matches no test succeeds, too.
    assert!(output.status.success() && stdout.contains(" 1 passed"), "{stdout}{stderr}");
}

const IS_ALONE: &str = "THALWEG_TEST_IS_ALONE";
