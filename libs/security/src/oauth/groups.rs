//! Reads a user's groups from the claims of a token. A claim that may hide a group is refused, since a Deny would miss it.

use serde_json::Value;

use super::key_set::quoted;

/// What a token says about its user's groups.
#[derive(Debug, PartialEq, Eq)]
pub enum ClaimedGroups {
    /// Many providers leave the claim out for a user without groups, but so does a wrong path or a missing scope.
    Absent,
    List(Vec<String>),
    /// Some providers send a single group so, and others several with spaces between them. Invariant: not blank.
    Text(String),
}

/// `claim` is the name of a claim, or a path such as `realm_access.roles`. A dot may also be part of a key, and `\.` always is.
///
/// # Errors
/// The claim is malformed, ambiguous, too large or left out; the provider's fault.
pub(super) fn groups(claims: &Value, claim: &str) -> Result<ClaimedGroups, String> {
    let parts = parts(claim);
    // OpenID Connect Core, 5.6.2, and the marker of Entra's implicit flow.
    let is_marked = claims.get("hasgroups").is_some_and(|marker| marker != false);
    let is_elsewhere = (1..=parts.len()).any(|count| claims["_claim_names"].get(parts[..count].join(".")).is_some());
    if is_elsewhere || (claim == "groups" && is_marked) {
        return Err(format!(
            "the provider left the claim {claim} out of the token; have it send only the groups of this application"
        ));
    }
    let malformed = |value: &Value| {
        format!(
            "the claim {claim} must list at most {GROUPS_MAX} names, each one line of at most {NAME_BYTES_MAX} bytes, but \
             the token has {}",
            quoted(value)
        )
    };

    let mut search = Search::default();
    search.follow(claims, &parts);
    let Some(&value) = search.found.first() else {
        return search.dead_end.map_or(Ok(ClaimedGroups::Absent), |parent| Err(malformed(parent)));
    };
    if search.found.iter().any(|other| *other != value) {
        return Err(format!("the path {claim} leads to several claims; write \\. for a dot within a key"));
    }
    let is_name = |name: &&str| name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control);
    let name = |value: &Value| value.as_str().filter(is_name).map(str::to_owned).ok_or_else(|| malformed(value));
    match value {
        Value::Array(names) if names.len() <= GROUPS_MAX => {
            names.iter().filter(|one| *one != "").map(name).collect::<Result<_, _>>().map(ClaimedGroups::List)
        }
        Value::String(text) if text.trim().is_empty() => Ok(ClaimedGroups::List(Vec::new())),
        // With a separator or a bracket, it may be a list in text.
        Value::String(text) if !text.contains([',', ';', '|', '[', '{', '"']) => name(value).map(ClaimedGroups::Text),
        _ => Err(malformed(value)),
    }
}

/// Splits a path at the dots that have no backslash, as Keycloak does.
fn parts(path: &str) -> Vec<String> {
    let mut parts: Vec<String> = Vec::new();
    for piece in path.split('.') {
        match parts.last_mut().filter(|last| last.ends_with('\\')) {
            Some(last) => {
                last.pop();
                last.extend([".", piece]);
            }
            None => parts.push(piece.to_owned()),
        }
    }
    parts
}

/// Tries each way to join the parts of a path into keys. It visits a value at most once.
#[derive(Default)]
struct Search<'a> {
    found: Vec<&'a Value>,
    /// A value on the way that is no object.
    dead_end: Option<&'a Value>,
}

impl<'a> Search<'a> {
    fn follow(&mut self, value: &'a Value, parts: &[String]) {
        match value {
            Value::Null => {}
            _ if parts.is_empty() => self.found.push(value),
            Value::Object(_) => {
                (1..=parts.len()).for_each(|count| self.follow(&value[parts[..count].join(".")], &parts[count..]));
            }
            _ => self.dead_end = Some(value),
        }
    }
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
            ("groups", json!({"groups": "a"}), Some("text a")),
            ("groups", json!({"groups": "a b"}), Some("text a b")),
            ("groups", json!({"groups": ""}), Some("")),
            ("groups", json!({"groups": " "}), Some("")),
            ("groups", json!({}), Some("absent")),
            ("groups", json!({"groups": null, "hasgroups": false}), Some("absent")),
            ("access.a.b.roles", json!({"access": {"a.b": {"roles": ["a"]}, "a": {"roles": ["b"]}}}), Some("a")),
            ("access.a.b.roles", json!({"access": {"a.b": {"roles": ["a"]}, "a": 1}}), Some("a")),
            ("https://a.example/app.roles", json!({"https://a.example/app": {"roles": ["a"]}}), Some("a")),
            (r"a\.b.roles", json!({"a.b": {"roles": ["a"]}, "a": {"b": {"roles": ["b"]}}}), Some("a")),
            ("a.b.roles", json!({"a.b": {"roles": ["a"]}, "a": {"b": {"roles": ["b"]}}}), None),
            ("a.b.roles", json!({"_claim_names": {"a.b": "src1"}}), None),
            ("https://a.example/groups", json!({"https://a.example/groups": ["a"]}), Some("a")),
            ("realm.roles", json!({"realm": {"roles": ["a"]}}), Some("a")),
            ("realm.roles", json!({}), Some("absent")),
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
            ("groups", json!({"groups": ["", "a"]}), Some("a")),
            ("groups", json!({"groups": ["a\nb"]}), None),
            ("groups", json!({"groups": ["a".repeat(256)]}), None),
            ("groups", json!({"groups": vec!["a"; 501]}), None),
        ] {
            let found = groups(&claims, claim).ok().map(|found| match found {
                ClaimedGroups::Absent => "absent".to_owned(),
                ClaimedGroups::List(names) => names.join("|"),
                ClaimedGroups::Text(text) => format!("text {text}"),
            });
            assert_eq!(found.as_deref(), expected, "{claims}");
        }
    }
}
