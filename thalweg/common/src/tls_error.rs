//! Removes the Rust type names that rustls puts into its errors.

use std::sync::LazyLock;

use regex::Regex;

pub fn without_type_names(message: &str) -> String {
    if !message.contains("certificate") || !message.contains(['(', '{']) {
        return message.to_owned();
    }
    REWRITES.iter().fold(message.to_owned(), |text, (pattern, plain)| pattern.replace_all(&text, *plain).into_owned())
}

static REWRITES: LazyLock<[(Regex, &str); 4]> = LazyLock::new(|| {
    [
        // A node's roles, which are no host names.
        (r#"(, | or )?UniformResourceIdentifier\("[^"]*"\)"#, ""),
        (r#"(?:DnsName|IpAddress)\("?([^")]*)"?\)"#, "$1"),
        (r"([A-Za-z]+)Context(?:\([A-Za-z]+ \{[^}]*\}\)| \{[^}]*\})", "$1"),
        (r"Other\(OtherError\(([A-Za-z]+)\)\)", "$1"),
    ]
    .map(|(pattern, plain)| (Regex::new(pattern).expect("the pattern is valid"), plain))
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_causes_remain() {
        for (cause, plain) in [
            (r#"DnsName("b"), IpAddress(10.0.0.2) or UniformResourceIdentifier("thalweg://broker/2")"#, "b, 10.0.0.2"),
            ("Other(OtherError(CaUsedAsEndEntity))", "CaUsedAsEndEntity"),
            ("UnsupportedSignatureAlgorithmContext { signature_algorithm_id: [6] }", "UnsupportedSignatureAlgorithm"),
        ] {
            assert_eq!(without_type_names(&format!("certificate: {cause}; b")), format!("certificate: {plain}; b"));
        }
    }
}
