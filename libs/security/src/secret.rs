//! Text that must not be printed.

use std::fmt;
use std::path::Path;

/// A password. `Debug` hides it, and there is no `Display`.
#[derive(Clone)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: String) -> Secret {
        Secret(text)
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

/// How a message names a file that should hold a secret. Unless the file exists, its name may be the secret itself.
pub fn secret_file_name(path: &Path) -> String {
    // `thalweg security init` chooses this name.
    if path.exists() || path.ends_with("admin.password") { path.display().to_string() } else { "(hidden)".to_owned() }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}
