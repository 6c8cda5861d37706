//! A link gives rights only on what it copies, and takes none from what has moved.

use thalweg_tests::link::{Pair, commit, committed_offset};
use thalweg_tests::until_value;

use super::following::until_shown;

pub(super) const AUTHORIZER: [&str; 2] = ["authorizer.enable=true", "super.users=User:ANONYMOUS"];

#[test]
fn acls_are_narrowed_to_the_copied_names_unless_wide_ones_are_asked_for() {
    let pair = Pair::start_with(&AUTHORIZER, &AUTHORIZER);
    pair.old.ok("topic create orders");
    commit(&mut pair.source.conn(), "billing", "orders", 0, -1, "");
    for rule in [
        "shop --operation read --topic * --group *",
        "shop --operation write --transactional-id shop-1",
        "shop --deny --operation describe --transactional-id shop --prefixed",
        "tester --operation read --topic payroll --prefixed",
        "tester --operation read --group audit",
        "admin --operation alter --cluster",
    ] {
        pair.old.ok(&format!("acl add --principal {rule}"));
    }
    let plan = pair.new.json(&pair.create_line("--topics orders"));
    let acls = plan["acls"].as_array().unwrap().iter();
    let mut names: Vec<_> = acls.filter_map(|acl| acl.as_str()?.rsplit(':').next()).collect();
    names.sort_unstable();
    assert_eq!(names, ["billing", "orders", "shop-1", "shop-1"]);
    let wide = ["payroll", "audit", "admin"];
    until_shown(&pair.new, "acl list", &names, &wide);
    pair.new.ok("link update old --wide-acls");
    until_shown(&pair.new, "acl list", &wide, &[]);
    pair.new.ok("link update old --wide-acls false");
    until_shown(&pair.new, "acl list", &names, &wide);
}

#[test]
fn moved_resources_keep_their_rights_and_a_finished_link_does_nothing() {
    let pair = Pair::start_with(&AUTHORIZER, &AUTHORIZER);
    pair.old.ok("topic create orders returns");
    pair.new.ok("topic create payroll");
    commit(&mut pair.source.conn(), "billing", "returns", 0, -1, "");
    commit(&mut pair.target.conn(), "unrelated", "payroll", 0, -1, "");
    for rule in [
        "shop --operation write --topic orders --transactional-id shop-1",
        "reader --operation read --topic returns --group billing",
        "reader --operation read --group unrelated",
        "revoked --operation read --topic returns",
    ] {
        pair.old.ok(&format!("acl add --principal {rule}"));
    }
    pair.link("--topics .*");
    until_shown(&pair.new, "acl list", &["revoked"], &["unrelated"]);
    let mut target = pair.target.conn();
    until_value("the offset", || committed_offset(&mut target, "billing", "returns").0, |offset| *offset == 0);
    commit(&mut target, "billing", "returns", 0, -1, "");
    pair.new.ok("link promote old --topics orders");
    for user in ["shop", "reader", "revoked"] {
        pair.old.ok(&format!("acl delete --principal {user} --yes"));
    }
    until_shown(&pair.new, "acl list", &["orders", "shop-1", "returns", "billing"], &["revoked"]);

    pair.new.ok("link promote old");
    pair.old.ok("topic create late");
    pair.until_status("all topics of the link are promoted");
    assert!(!pair.new.ok("topic list").out.contains("late"));
    assert!(pair.new.run("link update old --topics late").err.contains("create another link"));
}

/// Goal: a client gets no right that the source never gave. Method: after a promotion, only half of each pair could follow.
#[test]
fn a_change_that_does_not_follow_holds_back_those_that_rely_on_it() {
    let pair = Pair::start_with(&AUTHORIZER, &AUTHORIZER);
    pair.old.ok("topic create orders returns");
    let add = |rule: &str| drop(pair.old.ok(&format!("acl add --operation read --principal {rule}")));
    add("shop --topic * --group *");
    add("shop --deny --topic secret --group private --prefixed");
    add("app --topic orders");
    pair.link("--topics .* --wide-acls");
    until_shown(&pair.new, "acl list", &["secret", "private", "User:app"], &[]);
    pair.new.ok("link promote old --topics orders");
    pair.old.ok("acl delete --principal shop --yes");
    add("app --deny --topic * --group *");
    add("app --topic returns --group billing");
    add("last --group other");
    until_shown(&pair.new, "acl list", &["User:last", "secret", "private"], &["returns", "billing"]);
}

/// Goal: a login that was enough for release 0.3.0 keeps the standby healthy, and no promotion passes over what it cannot read.
#[test]
fn denied_group_settings_are_a_warning_that_stops_a_promotion() {
    let pair = Pair::start_with(&["authorizer.enable=true", "allow.everyone.if.no.acl.found=true"], &[]);
    pair.old.ok("topic create jobs");
    pair.old.ok("group seek workers -t jobs --to earliest --share");
    pair.old.ok("acl add --principal ANONYMOUS --operation describe --group workers");
    pair.link("--topics jobs");

    let health = pair.new.run_until("cluster health", |ran| ran.out.contains("lacks 1 item(s)"));
    assert_eq!(health.code, 0, "{health:?}");
    let refused = pair.new.run("link promote old");
    assert!(refused.code == 1 && refused.err.contains("allow DescribeConfigs on the group"), "{refused:?}");
}
