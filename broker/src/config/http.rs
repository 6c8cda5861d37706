//! The security properties of the HTTP listener.

/// # Errors
/// What the property expects instead of `value`.
pub(super) fn check(name: &str, value: &str) -> Result<(), String> {
    match name {
        "http.security" if !["auto", "off", "optional", "required"].contains(&value) => {
            Err("auto, off, optional or required".to_owned())
        }
        "http.metrics.principals" => super::authorizer::check("super.users", value),
        _ => Ok(()),
    }
}
