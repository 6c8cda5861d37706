//! URLs, keys and stores that are refused when the bucket is set.

use thalweg_tests::s3::{ACCESS_KEY, Counts, Faults, SECRET_KEY};
use thalweg_tests::{Cli, Node, S3, until, variables};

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

#[test]
fn a_token_goes_only_to_a_server_that_the_nodes_operator_has_named() {
    let (named, other, dir) = (S3::start(), S3::start(), tempfile::tempdir().unwrap());
    let mut tokens = named.variables();
    let names = ["GOOGLE_BEARER_TOKEN", "AWS_SESSION_TOKEN", "AZURE_STORAGE_TOKEN"];
    tokens.extend(names.map(|name| (name.to_owned(), ACCESS_KEY.to_owned())));
    variables::store(dir.path(), &tokens);
    let start = |listed: &str| {
        let node = Node::try_start_in(&dir.path().join("data"), &[&format!("remote.storage.endpoints={listed}")]);
        node.map(|node| (Cli::at(node.addr()), node)).unwrap()
    };
    let assert_bound = |cli: &Cli| {
        for place in ["gs://logs?", "s3://logs?", "az://logs?account=a&"] {
            let url = format!("{place}endpoint={}", other.endpoint());
            let ran = cli.run(&format!("cluster config set remote.storage.url {url} --dry-run"));
            assert_eq!(other.counts(), Counts::default(), "{url}");
            assert!(ran.code != 0 && ran.err.contains("remote.storage.endpoints"), "{ran:?}");
        }
    };
    let (cli, mut node) = start(&named.endpoint());
    assert_ne!(cli.run(&format!("cluster config set remote.storage.endpoints {}", other.endpoint())).code, 0);
    assert_bound(&cli);
    cli.ok(&format!("cluster config set remote.storage.url {}", named.url()));
    node.stop();

    // As after an upgrade: only the stored URL names the server.
    let (cli, mut node) = start("");
    assert_bound(&cli);
    cli.ok("topic create t -c remote.storage.enable=true -c remote.upload.interval.ms=100");
    cli.ok_with("topic produce t", b"a\n");
    until("the upload", || !named.keys("topics/").is_empty());
    node.stop();

    let (cli, _node) = start(&other.endpoint());
    cli.run_until("cluster health", |ran| ran.out.contains("may not send its credentials"));
}

#[test]
fn an_allowed_endpoint_without_a_scheme_stops_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let said = Node::try_start_in(&dir.path().join("data"), &["remote.storage.endpoints=store.test"]).err().unwrap();
    assert!(said.contains("in remote.storage.endpoints, an endpoint has the form"), "{said}");
}
