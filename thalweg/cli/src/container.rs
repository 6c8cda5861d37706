//! What differs when the binary runs in its container image.

use std::ffi::OsString;
use std::path::{Component, Path};

use thalweg_admin::failure::Failure;
use thalweg_node::config::environment::{image_root, variables};

/// Runs before the arguments are parsed.
///
/// # Errors
/// The container's command is a shell, which this image does not have.
pub(crate) fn prepare(words: &[OsString]) -> Result<(), Failure> {
    let variables = variables();
    let Some(root) = image_root(&variables) else { return Ok(()) };
    let verb = words.get(1).map(Path::new).unwrap_or(Path::new(""));
    if verb.file_name().is_some_and(|name| name == "sh" || name == "bash") || verb.is_absolute() {
        return Err(Failure::usage(format!(
            "this image has no shell, and cannot run {}; use the one with the tag `shell` (docs/operate/docker.md)",
            verb.display()
        )));
    }

    // Up to 0.4.0 the working directory was the root, so a relative path could lead into a volume. It still must.
    let own_variables =
        variables.iter().filter(|(name, _)| name.starts_with("THALWEG_")).map(|(_, value)| value.as_str());
    let mut texts = words.iter().skip(2).filter_map(|word| word.to_str()).chain(own_variables);
    let is_in_default_dir = std::env::current_dir().is_ok_and(|dir| dir == root.join(WORKING_DIR));
    if is_in_default_dir && (verb == "start" || texts.any(|text| exists_only_in(&root, text))) {
        std::env::set_current_dir(&root)?;
    }
    Ok(())
}

/// Whether `text`, or its part after `=`, is a relative path that starts with an entry of `root` which the working directory lacks.
fn exists_only_in(root: &Path, text: &str) -> bool {
    let path = Path::new(text.rsplit('=').next().unwrap_or(text));
    let first = path.components().find(|component| *component != Component::CurDir);
    matches!(first, Some(Component::Normal(name)) if root.join(name).exists() && !Path::new(name).exists())
}

/// `WORKDIR` of deploy/Dockerfile.
const WORKING_DIR: &str = "home/thalweg";
