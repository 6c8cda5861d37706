//! Decisions of the authorizer, and its index compared with a scan.

use proptest::prelude::*;

use super::*;
use crate::machine::image::VERSION_FEATURE;

/// `PERMISSION USER OPERATION TOPIC [HOST]`. A topic that ends in `+` is a prefix.
fn acl(text: &str) -> Acl {
    let words: Vec<&str> = text.split_whitespace().collect();
    Acl {
        resource_type: ResourceType::Topic,
        name: words[3].trim_end_matches('+').to_owned(),
        pattern: if words[3].ends_with('+') { PatternType::Prefixed } else { PatternType::Literal },
        principal: if words[1].contains(':') { words[1].to_owned() } else { format!("User:{}", words[1]) },
        host: words.get(4).copied().unwrap_or("*").to_owned(),
        operation: words[2].parse().unwrap(),
        permission: words[0].parse().unwrap(),
    }
}

fn image(acls: &str) -> Image {
    let mut image = Image {
        features: Arc::new([(VERSION_FEATURE.to_owned(), *thalweg_proto::LEVELS.end())].into()),
        ..Image::default()
    };
    acls.split_terminator(',').for_each(|text| Arc::make_mut(&mut image.acls).set(acl(text), true));
    image
}

fn authorizer(allows_without_acl: bool) -> Authorizer {
    Authorizer { is_enabled: true, super_users: ["User:root".to_owned()].into(), allows_without_acl }
}

fn query(operation: Operation, name: &str) -> Query<'_> {
    let host = "::ffff:10.1.2.3".parse().unwrap();
    static NO_GROUPS: Groups = Groups { principals: Vec::new(), is_unknown: false, words: Vec::new() };
    Query { principal: "User:a", groups: &NO_GROUPS, host, operation, resource_type: ResourceType::Topic, name }
}

#[test]
fn a_group_binds_its_members_and_its_deny_also_tokens_with_unknown_groups() {
    let logins = [Groups::of_token(Some(vec!["y".into(), "x".into()])), Groups::default(), Groups::of_token(None)];
    for (acls, expected) in [
        ("Allow Group:x Read t+", [true, false, false]),
        ("Allow Group:a Read t,Allow x Read t,Allow Group:xy Read t", [false, false, false]),
        ("Allow a Read t,Deny Group:y All *", [false, true, false]),
        ("Allow a Read t,Deny Group:z Read t", [true, true, false]),
        ("Allow a Read t,Deny Group:y Write t,Deny Group:y Read t 10.9.9.9", [true, true, true]),
        ("Allow Group:x Read t,Deny a Read t", [false, false, false]),
    ] {
        let image = image(acls);
        let queries = logins.each_ref().map(|groups| Query { groups, ..query(Operation::Read, "t") });
        assert_eq!(queries.map(|query| authorizer(false).decide(&image, query).is_allowed()), expected, "{acls}");
    }
}

#[test]
fn a_text_is_one_group_for_an_allow_and_each_run_of_its_words_for_a_deny() {
    let groups = Groups::of_claim(Some(ClaimedGroups::Text("a b  c".into())));
    for (name, expected) in [
        ("a b  c", [true, true]),
        ("a", [false, true]),
        ("b c", [false, true]),
        ("a c", [false, false]),
        ("c d", [false, false]),
        ("ab", [false, false]),
    ] {
        let of = |text| Acl { principal: format!("Group:{name}"), ..acl(text) };
        assert_eq!(["Allow a Read t", "Deny a Read t"].map(|text| groups.are_bound_by(&of(text))), expected, "{name}");
    }
}

#[test]
fn an_acl_of_a_group_may_oppose_that_of_any_principal() {
    let opposes = |deny| thalweg_model::acl::are_opposed(&acl("Allow a Read t"), &acl(deny));
    assert_eq!(["Deny Group:x Read t", "Deny Group:x Read u", "Deny b Read t"].map(opposes), [true, false, false]);
}

#[test]
fn decisions_follow_kafkas_rules() {
    for (acls, operation, expected) in [
        ("", "read", false),
        ("allow a read foo", "read", true),
        ("allow b read foo, allow a read fo, allow a write foo, allow a read *+", "read", false),
        ("allow * all *", "delete", true),
        ("allow a read foo, deny * all f+", "read", false),
        ("allow a write foo", "describe", true),
        ("allow a create foo", "describe", false),
        ("allow a alter-configs foo", "describe-configs", true),
        ("allow a alter foo", "describe-configs", false),
        ("allow a read foo, deny a read foo", "describe", true),
        ("allow a read foo 10.1.2.3", "read", true),
        ("allow a read foo 10.1.2.2, allow a read foo localhost, allow a read foo ::/0", "read", false),
        ("allow a read foo, deny a read foo 10.0.0.0/15", "read", false),
        ("allow a read foo, deny a read foo 10.0.0.0/16", "read", true),
    ] {
        let image = image(acls);
        let decision = authorizer(false).decide(&image, query(operation.parse().unwrap(), "foo"));
        assert_eq!(decision.is_allowed(), expected, "{operation} with {acls}: {decision}");
    }
}

#[test]
fn only_super_users_pass_a_deny_or_an_image_that_cannot_hold_acls() {
    for image in [image("deny * all *"), Image::default()] {
        let query = query(Operation::Read, "foo");
        assert!(!authorizer(true).decide(&image, query).is_allowed());
        assert!(authorizer(true).decide(&image, Query { principal: "User:root", ..query }).is_allowed());
    }
}

#[test]
fn an_idempotent_producer_needs_an_allow_that_no_deny_covers() {
    for (acls, expected) in [
        ("allow a read foo, deny a write bar, deny a write baz+", false),
        ("allow a write foo", true),
        ("allow a write foo, allow a write fa+, deny a write f+", false),
        ("allow a write foo+, deny a write foo", true),
        ("allow a write foo+, deny * all *", false),
        ("allow a write *, deny a write f+", true),
    ] {
        assert_eq!(authorizer(false).allows_any(&image(acls), query(Operation::Write, "")), expected, "{acls}");
    }
}

proptest! {
    #[test]
    fn the_index_decides_as_a_scan_does(
        added in prop::collection::vec("(allow|allow|deny) [ab*] read ([xäö]{1,3}[+]|[xäö*]{1,2})", 0..16),
        removed_count in 0..6usize,
        name in "[xäö]{0,4}",
        is_open in any::<bool>(),
    ) {
        let mut image = image(&added.join(","));
        let mut all: BTreeSet<Acl> = added.iter().map(|text| acl(text)).collect();
        for text in added.iter().take(removed_count) {
            all.remove(&acl(text));
            Arc::make_mut(&mut image.acls).set(acl(text), false);
        }
        prop_assert_eq!(image.acls.iter().count(), all.len());
        all.retain(|acl| acl.covers(&name));
        let has = |permission| all.iter().any(|acl| acl.principal != "User:b" && acl.permission == permission);
        let expected = if all.is_empty() { is_open } else { has(Permission::Allow) && !has(Permission::Deny) };
        prop_assert_eq!(authorizer(is_open).decide(&image, query(Operation::Read, &name)).is_allowed(), expected);
    }
}
