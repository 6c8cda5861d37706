//! A check of the errors and audit lines that tests cause.

/// Fails the test if an error or an audit line in `output` has Rust's debug output.
#[track_caller]
pub fn assert_no_debug_output(output: &str) {
    let is_checked =
        |line: &&str| line.starts_with("thalweg: ") || line.starts_with("error: ") || line.contains(" audit: ");
    let found = output.lines().filter(is_checked).find(|line| has_debug_output(line));
    assert_eq!(found, None, "a message for users has Rust's debug output");
}

fn has_debug_output(line: &str) -> bool {
    // As in `Os { code: 2 }`.
    let has_struct = line.match_indices(" { ").any(|(at, brace)| {
        let field = line[at + brace.len()..].split(' ').next().unwrap_or_default();
        line[..at].ends_with(char::is_alphanumeric) && field.ends_with(':')
    });
    has_struct || ["Some(", "Ok(", "Err(", "Error(", "DnsName(", "IpAddress("].iter().any(|start| line.contains(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn structs_and_variants_are_found_and_json_is_not() {
        assert!(["a: Os { code: 2 }", "to Some(1)", "Other(OtherError(A))"].into_iter().all(has_debug_output));
        assert!(![r#"errors={"A": 1}"#, "a = { b = 1 }", "3 partition(s)"].into_iter().any(has_debug_output));
    }
}
