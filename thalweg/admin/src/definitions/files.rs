//! Finds the files of the definitions, and reads them.

use std::path::{Path, PathBuf};

use thalweg_common::{file_argument, text_file};

use super::sections::Reader;
use super::{Definitions, refusal};
use crate::failure::Failure;

/// Each path is a file, `-` for standard input, or a folder with `.yaml` and `.yml` files at any depth.
///
/// # Errors
/// The first fault of each definition, with its file and line.
pub fn read(paths: &[PathBuf]) -> Result<Definitions, Failure> {
    let (mut reader, mut files) = (Reader::default(), Vec::new());
    for path in paths {
        let count = files.len();
        collect(path, 0, &mut files).map_err(Failure::usage)?;
        if files.len() == count {
            return Err(Failure::usage(format!("{} holds no .yaml or .yml file", path.display())));
        }
    }
    for file in &files {
        let text = text_file::read_at_most(file, FILE_BYTES_MAX);
        let name = file_argument::input_name(file);
        reader.add(file, &text.map_err(|error| Failure::usage(format!("cannot read {name}: {error}")))?);
    }
    reader.finish().map_err(|errors| Failure::usage(refusal(&errors)))
}

/// Leaves out hidden entries, such as `.github` and the second copy in a mounted ConfigMap.
fn collect(path: &Path, depth: usize, files: &mut Vec<PathBuf>) -> Result<(), String> {
    if !path.is_dir() {
        let ending = path.extension().unwrap_or_default().to_ascii_lowercase();
        files.extend((depth == 0 || ending == "yaml" || ending == "yml").then(|| path.to_owned()));
        return Ok(());
    }
    if depth == DEPTH_MAX {
        return Err(format!("{} is {DEPTH_MAX} folders deep; look for a link that points upwards", path.display()));
    }
    let listed = std::fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut entries = listed.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    entries.retain(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_key(std::fs::DirEntry::file_name);
    entries.iter().try_for_each(|entry| collect(&entry.path(), depth + 1, files))
}

const FILE_BYTES_MAX: u64 = 64 << 20;
const DEPTH_MAX: usize = 16;
