//! Removes secrets from text that is meant to be passed on. These patterns hide more than those of [`messages`], and may
//! hide parts of an explanation.

pub mod messages;

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

/// Hides logins in URLs, join and bearer tokens, JAAS options, private keys, and the values of keys that are named like secrets.
pub fn redact(text: &str) -> String {
    let hidden = format!("${{kept}}{HIDDEN}");
    PATTERNS.iter().fold(messages::hide_secrets(text), |text, pattern| pattern.replace_all(&text, &hidden).into_owned())
}

/// [`redact`] for every string, which also hides each of the `known` secrets.
pub fn redact_all(value: &mut Value, known: &[String]) {
    match value {
        Value::String(text) => *text = redact(&known.iter().fold(text.clone(), |text, one| text.replace(one, HIDDEN))),
        Value::Array(items) => items.iter_mut().for_each(|item| redact_all(item, known)),
        Value::Object(fields) => fields.values_mut().for_each(|field| redact_all(field, known)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Whether a setting or a variable of this name may hold a secret.
pub fn is_secret_name(name: &str) -> bool {
    static NAME: LazyLock<Regex> = LazyLock::new(|| compile(&format!("(?i){SECRET_WORDS}")));
    NAME.is_match(name)
}

fn compile(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// The group `kept` stays, and the rest of a match is hidden.
static PATTERNS: LazyLock<[Regex; 7]> = LazyLock::new(|| {
    [
        r"(?<kept>://)[^\s/@]*(?::\S*)?@",
        r"(?<kept>LoginModule\s+)(?s:.*)",
        r"(?<kept>-----BEGIN [A-Z ]*PRIVATE KEY-----)(?s:.*)",
        r"(?<kept>\bthalweg\d\.|\beyJ|\bBearer )[\w.~+/=-]{16,}",
        &format!(r#"(?i)(?<kept>(?:{SECRET_WORDS})[\w.-]*(?:\s*=\s*|":\s*|:))(?:\\?"[^"]*"|'[^']*'|[^\s&]+)"#),
        &format!(r"(?i)(?<kept><\w*(?:{SECRET_WORDS})[\w-]*>)[^<]+"),
        // An error of S3 quotes the request as hexadecimal bytes.
        r"(?<kept><\w+Bytes>)[^<]+",
    ]
    .map(compile)
});

pub const HIDDEN: &str = "(hidden)";
const SECRET_WORDS: &str = "passw(?:or)?d|secret|token|jaas|credential|signature|(?:access|account|private).?key";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_a_secret_is_hidden() {
        for text in [
            "s3://AKIA:PLANTED/x@bucket/prefix",
            "https://PLANTED@idp.example/keys",
            "https://idp.example/keys?client_secret=PLANTED&x=1",
            "PlainLoginModule required username=\"u\"\n key=\"PLANTED\";",
            "ssl.key.password = 'a PLANTED'",
            r#"{"secret_access_key": "a PLANTED"}"#,
            "x-amz-security-token:PLANTED",
            "<AWSAccessKeyId>PLANTED</AWSAccessKeyId>",
            "<CanonicalRequestBytes>PLANTED 0a</CanonicalRequestBytes>",
            "--token thalweg1.cluster.0a1b2c3d.PLANTED.ab",
            "al:PLANTED@broker:9092",
            "Bearer PLANTED0123456789",
            "-----BEGIN EC PRIVATE KEY-----\nPLANTED",
        ] {
            assert!(!redact(text).contains("PLANTED"), "{}", redact(text));
        }
        for text in
            ["s3://bucket/prefix?endpoint=http://h:9000", "token 0a1b2c3d was revoked: create another", "1@a:9093"]
        {
            assert_eq!(redact(text), text);
        }
    }
}
