//! Reads a user's groups from the claims of a token. A claim that may hide a group is refused, since a Deny would miss it.

use serde_json::Value;

use super::key_set::quoted;

/// `claim` is the name of a claim, or else a path such as `realm_access.roles`.
///
/// # Errors
/// The claim is malformed, too large or left out; the provider's fault.
pub(super) fn groups(claims: &Value, claim: &str) -> Result<Vec<String>, String> {
    // OpenID Connect Core, 5.6.2, and the marker of Entra's implicit flow.
    let is_marked = claims.get("hasgroups").is_some_and(|marker| marker != false);
    let is_elsewhere = |name| claims["_claim_names"].get(name).is_some();
    let is_parent_elsewhere = claim.split_once('.').is_some_and(|(parent, _)| is_elsewhere(parent));
    if is_elsewhere(claim) || is_parent_elsewhere || (claim == "groups" && is_marked) {
        return Err(format!(
            "the provider left the claim {claim} out of the token; have it send only the groups of this application"
        ));
    }
    let malformed = |value: &Value| {
        format!(
            "the claim {claim} must list at most {GROUPS_MAX} names, each one line of 1 to {NAME_BYTES_MAX} bytes, but \
             the token has {}",
            quoted(value)
        )
    };

    let value = match claims.get(claim) {
        Some(value) => value,
        None => claim.split('.').try_fold(claims, |parent, key| {
            if parent.is_object() || parent.is_null() { Ok(&parent[key]) } else { Err(malformed(parent)) }
        })?,
    };
    let names = match value {
        Value::Null => &[][..],
        Value::Array(names) if names.len() <= GROUPS_MAX => names.as_slice(),
        // Some providers send a single group so. With a separator or a bracket, it may be a list in text.
        Value::String(name) if !name.contains([',', ';', '|', ' ', '[', '{', '"']) => std::slice::from_ref(value),
        _ => return Err(malformed(value)),
    };
    let is_name = |name: &&str| (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
    names.iter().map(|name| name.as_str().filter(is_name).map(str::to_owned).ok_or_else(|| malformed(name))).collect()
}

const GROUPS_MAX: usize = 500;
const NAME_BYTES_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_claim_gives_all_groups_or_is_refused() {
        for (claim, claims, expected) in [
            ("groups", json!({"groups": ["a b", "/c"]}), Some("a b|/c")),
            ("groups", json!({"groups": "a"}), Some("a")),
            ("groups", json!({}), Some("")),
            ("groups", json!({"groups": null, "hasgroups": false}), Some("")),
            ("https://a.example/groups", json!({"https://a.example/groups": ["a"]}), Some("a")),
            ("realm.roles", json!({"realm": {"roles": ["a"]}}), Some("a")),
            ("realm.roles", json!({}), Some("")),
            ("roles", json!({"roles": ["a"], "_claim_names": {"groups": "src1"}, "hasgroups": true}), Some("a")),
            ("realm.roles", json!({"realm": ["a"]}), None),
            ("groups", json!({"_claim_names": {"groups": "src1"}}), None),
            ("groups", json!({"hasgroups": true}), None),
            ("realm.roles", json!({"_claim_names": {"realm": "src1"}}), None),
            ("groups", json!({"groups": "a,b"}), None),
            ("groups", json!({"groups": "a|b"}), None),
            ("groups", json!({"groups": "[a]"}), None),
            ("groups", json!({"groups": r#"["a"]"#}), None),
            ("groups", json!({"groups": {"a": true}}), None),
            ("groups", json!({"groups": ["a", 1]}), None),
            ("groups", json!({"groups": [""]}), None),
            ("groups", json!({"groups": ["a\nb"]}), None),
            ("groups", json!({"groups": ["a".repeat(256)]}), None),
            ("groups", json!({"groups": vec!["a"; 501]}), None),
        ] {
            assert_eq!(groups(&claims, claim).ok().map(|names| names.join("|")).as_deref(), expected, "{claims}");
        }
    }
}
