//! Every command and route is a job, or has a reason to be none.

use std::collections::BTreeSet;
use std::fs;

use thalweg_tests::Cli;

use super::jobs;

/// A reason, and the commands and routes that have it. A noun stands for all its commands.
const EXEMPT: [(&str, &str); 7] = [
    (
        "asks no broker",
        "completion, man, generate, profile, log, health, security init, security issue, security rotate-ca, \
         coordinator recover, cluster restore, cluster claim-bucket, GET session, POST logout",
    ),
    ("runs or restarts nodes", "dev, start, cluster restart"),
    ("needs an authorizer, and takes all ACLs in one request", "acl, GET acl/list, POST acl/add, POST acl/delete"),
    ("sends as much as its flags say", "perf"),
    (
        "is about one thing that it names",
        "group remove-member, group rebalance, txn abort, schema check, schema register, schema config, schema delete, \
         user create, user set-password, user delete, quota set, quota delete, POST login, \
         POST topic/create, POST schema/register, GET schema/diff, POST group/remove-member, GET txn/describe, \
         POST user/create, POST user/set-password, POST user/delete, POST quota/set, \
         POST quota/delete",
    ),
    (
        "is an order to the coordinators that names no topic or group",
        "security revoke, security reset-password, cluster accept-clocks, cluster token, cluster upgrade finalize, \
         coordinator add, coordinator transfer, coordinator remove",
    ),
    (
        "needs several brokers, and sends one order for all partitions",
        "broker drain, broker undrain, broker remove, node remove, rebalance apply, rebalance cancel, \
         POST broker/drain, POST broker/undrain, POST rebalance/apply, POST rebalance/cancel",
    ),
];

#[test]
fn every_command_and_route_is_counted_or_exempt() {
    let cli = Cli::nowhere();
    cli.ok(&format!("man {}", cli.home().display()));
    let pages = fs::read_dir(cli.home()).unwrap().map(|page| page.unwrap().file_name().into_string().unwrap());
    let pages = pages.filter_map(|page| Some(page.strip_prefix("thalweg-")?.strip_suffix(".1")?.to_owned()));
    // A test of the console compares this page with its routes.
    let rows = include_str!("../../../docs/reference/http-api.md").lines().filter_map(|row| row.strip_prefix("| `"));
    let routes = rows.filter_map(|row| row.split('`').next()).filter(|name| name.starts_with(['G', 'P']));
    let all = BTreeSet::from_iter(pages.chain(routes.map(|route| dashed(route.trim_end_matches("/TOPIC")))));
    assert!(all.contains("topic-why-kept") && all.contains("GET-topic-why-kept"), "{all:?}");

    let counted = Vec::from_iter(jobs().iter().map(|job| dashed(&job.line)));
    let exempt = Vec::from_iter(EXEMPT.iter().flat_map(|(_, names)| names.split(", ")).map(dashed));
    let is_counted = |name: &String| counted.iter().any(|job| begins_with(job, name));
    let is_exempt = |name: &String| exempt.iter().any(|one| begins_with(name, one) || begins_with(one, name));

    let missing = Vec::from_iter(all.iter().filter(|name| !is_counted(name) && !is_exempt(name)));
    assert!(missing.is_empty(), "add to tests/limits/jobs/list.txt, or to EXEMPT with a reason: {missing:?}");
    let stale = Vec::from_iter(exempt.iter().filter(|name| !all.contains(*name) || is_counted(name)));
    assert!(stale.is_empty(), "these are counted or do not exist, so remove them from EXEMPT: {stale:?}");
}

/// As in the name of a man page.
fn dashed(words: &str) -> String {
    words.replace([' ', '/', '?'], "-")
}

fn begins_with(name: &str, words: &str) -> bool {
    name.strip_prefix(words).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}
