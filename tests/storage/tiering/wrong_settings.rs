//! URLs, keys and stores that are refused when the bucket is set.

use thalweg_tests::s3::{Faults, SECRET_KEY};
use thalweg_tests::{Cli, Node, S3, until};

const HIDDEN: &str = "HIDDEN";

fn start(variables: &[(String, String)]) -> (Node, Cli) {
    let node = Node::start_with_variables(&[], variables);
    let cli = Cli::at(node.addr());
    (node, cli)
}

#[track_caller]
fn assert_refused((node, cli): &(Node, Cli), url: &str, cause: &str) {
    let ran = cli.run(&format!("cluster config set remote.storage.url {url}"));
    assert!(ran.code != 0 && ran.err.contains(cause), "{url}: {ran:?}");
    let shown = format!("{ran:?} {}", node.log());
    assert!(!shown.contains(HIDDEN) && !shown.contains(SECRET_KEY), "{shown}");
    let ran = cli.ok(&format!("topic create {} -c remote.storage.enable=true", thalweg_tests::unique("t")));
    assert!(ran.err.contains("the cluster has no bucket"), "the URL was stored: {ran:?}");
}

#[test]
fn a_wrong_url_or_an_unfit_store_is_refused_with_the_cause_and_leaves_no_object() {
    let s3 = S3::start();
    let (node, url) = (start(&s3.variables()), s3.url());
    for (wrong, cause) in [
        (url.replace("s3://", "s4://"), "use s3://"),
        (url.replace("s3://", &format!("s3://key:{HIDDEN}@")), "environment"),
        (url.replace("logs", "absent"), "create the bucket"),
        (url.replace("mock-1", "mock-2"), "another region"),
    ] {
        assert_refused(&node, &wrong, cause);
    }
    for (faults, cause) in [
        (Faults { ignores_conditions: true, ..Faults::default() }, "ignores conditional writes"),
        (Faults { ignores_ranges: true, ..Faults::default() }, "ignores the Range header"),
        (Faults { denies_puts: true, ..Faults::default() }, "cannot write objects"),
        (Faults { throttled_requests: u64::MAX, ..Faults::default() }, "503 SlowDown"),
        (Faults { is_down: true, ..Faults::default() }, "cannot list objects"),
    ] {
        s3.set_faults(faults);
        assert_refused(&node, &url, cause);
        assert_eq!(s3.keys(""), [""; 0], "{cause}");
    }
    s3.set_faults(Faults { throttled_requests: 2, lost_replies: 2, ..Faults::default() });
    node.1.ok(&format!("cluster config set remote.storage.url {url}"));
    until("the claim", || !s3.keys("owner/").is_empty());
}

#[test]
fn wrong_keys_and_the_bucket_of_another_cluster_are_refused() {
    let s3 = S3::start();
    let (mut owner, cli) = start(&s3.variables());
    cli.ok(&format!("cluster config set remote.storage.url {}", s3.url()));
    until("the first backup", || !s3.keys("metadata/").is_empty());
    owner.stop();
    let before = s3.keys("");

    assert_refused(&start(&s3.variables()), &s3.url(), "belongs to cluster");
    let mut wrong = s3.variables();
    wrong.iter_mut().filter(|(name, _)| name.starts_with("AWS_")).for_each(|(_, value)| *value = HIDDEN.to_owned());
    assert_refused(&start(&wrong), &s3.url(), "check the credentials");
    let tool = Cli::nowhere().with_variables(wrong);
    let ran = tool.run(&format!("cluster restore --from {} --data-dir {} --yes", s3.url(), tool.home().display()));
    assert!(ran.code != 0 && ran.err.contains("check the credentials") && !ran.err.contains(HIDDEN), "{ran:?}");
    assert_eq!(s3.keys(""), before);
}
