//! Schemas follow a link, and those that do not hold up its promotion.

use thalweg_tests::link::{Pair, Site};
use thalweg_tests::registry::{name_of, register};
use thalweg_tests::{Node, until};

/// With the URLs of both registries.
fn start() -> (Pair, String, String) {
    let pair = Pair::of(Node::start_with_registry(&[]), Node::start_with_registry(&[]));
    pair.old.ok("topic create payments");
    let (old, new) = (pair.source.registry_url(), pair.target.registry_url());
    (pair, old, new)
}

#[test]
fn schemas_follow_and_a_forced_promotion_reuses_no_id() {
    let (pair, old, new) = start();
    pair.link("--topics .*");
    let copied = register(&old, "payments-value", "Payment");
    until("the schema follows", || name_of(&new, copied).as_deref() == Some("Payment"));
    pair.new.ok("link pause old");
    let lost = register(&old, "payments-key", "Account");
    pair.new.ok("link promote old --force --yes");
    assert!(register(&new, "refunds-value", "Refund") > lost + 1_000_000);
}

#[test]
fn a_link_that_reads_no_registry_also_keeps_new_ids_apart() {
    let (pair, old, new) = start();
    let id = register(&old, "payments-value", "Payment");
    pair.link("--topics .* --schemas=false");
    pair.new.ok("link promote old");
    register(&new, "refunds-value", "Refund");
    assert_eq!(name_of(&new, id), None);
}

#[test]
fn a_promotion_reads_the_registry_at_a_url_a_last_time() {
    let (pair, old, new) = start();
    let flags = |url: &str| format!("--topics .* --from-schema-registry {url}");
    let refused = pair.new.run(&pair.create_line(&flags(&format!("http://{}", pair.source.http_addr()))));
    assert!(refused.code != 0 && refused.err.contains("cannot read the source's registry"), "{refused:?}");
    register(&old, "payments-value", "Payment");
    pair.link(&flags(&old));
    pair.until_status("1 version(s) of the source are here");
    // It takes no new id, so the probe does not find it.
    register(&old, "payments-key", "Payment");
    pair.new.ok("link promote old");
    pair.new.ok(&format!("schema get payments-key --schema-registry {new}"));
}

#[test]
fn a_taken_id_fails_health_and_needs_force() {
    let (pair, old, new) = start();
    assert_eq!(register(&old, "payments-value", "Payment"), register(&new, "refunds-value", "Refund"));
    let planned = pair.new.ok(&pair.create_line("--topics .*"));
    assert!(planned.out.contains(TAKEN), "{planned:?}");
    until("health names the schema", || {
        let health = pair.new.run("cluster health");
        health.code != 0 && health.out.contains("payments-value")
    });
    let refused = pair.new.run("link promote old");
    assert!(refused.code == 1 && format!("{refused:?}").contains(TAKEN), "{refused:?}");
    pair.new.ok("link promote old --force --yes");
    let back = format!("link reverse back --from {} --topics payments --dry-run", Site::bootstrap(&pair.target));
    assert!(!pair.old.json(&back)["missing"].to_string().contains(TAKEN));
    register(&new, "payments-value", "Refund");
    assert!(pair.old.json(&back)["missing"].to_string().contains(TAKEN));
}

const TAKEN: &str = "the id is another schema here";
