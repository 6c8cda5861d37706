//! The environment variables that hold a store's credentials and settings.

use std::collections::BTreeMap;
use std::str::FromStr;

/// Has no `Debug`, because it holds secrets. An empty variable counts as unset.
#[derive(Default)]
pub(crate) struct Environment(BTreeMap<String, String>);

impl Environment {
    pub(crate) fn new(variables: impl IntoIterator<Item = (String, String)>) -> Environment {
        let is_used = |name: &str| {
            ["AWS_", "AZURE_", "GOOGLE_"].iter().any(|prefix| name.starts_with(prefix))
                || ["HOME", "IDENTITY_ENDPOINT"].contains(&name)
        };
        Environment(variables.into_iter().filter(|(name, value)| is_used(name) && !value.is_empty()).collect())
    }

    /// The process's variables that are valid text.
    pub(crate) fn of_process() -> impl Iterator<Item = (String, String)> {
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
    }

    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The variables with this prefix that `object_store` knows.
    pub(crate) fn settings<K: FromStr>(&self, prefix: &str) -> Result<Vec<(K, &str)>, String> {
        let mut settings = Vec::new();
        for (name, value) in self.0.iter().filter(|(name, _)| name.starts_with(prefix)) {
            let Ok(key) = name.to_ascii_lowercase().parse() else { continue };
            // A secret that was read from a file often ends in a line break, which no HTTP header can hold.
            if value.contains(char::is_control) && !is_document(value) {
                return Err(format!("{name} contains a line break or another control character"));
            }
            settings.push((key, value.as_str()));
        }
        Ok(settings)
    }

    /// Replaces each secret in `text` with the name of its variable.
    pub(crate) fn redact(&self, text: &str) -> String {
        let is_secret = |(name, value): &(&String, &String)| {
            let is_named_so = ["KEY", "SECRET", "TOKEN"].iter().any(|word| name.contains(word));
            // Replacing a short value would garble ordinary words, and so give it away.
            value.len() >= 8 && (is_document(value) || (is_named_so && !name.ends_with("_FILE")))
        };
        let secrets = self.0.iter().filter(is_secret);
        secrets.fold(text.to_owned(), |text, (name, value)| text.replace(value, &format!("${name}")))
    }
}

/// A JSON key or a PEM certificate.
fn is_document(value: &str) -> bool {
    value.trim_start().starts_with('{') || value.contains("-----BEGIN")
}
