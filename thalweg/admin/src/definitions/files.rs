//! Finds the files of the definitions, and reads them.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use thalweg_common::{file_argument, text_file};
use walkdir::{DirEntry, WalkDir};

use super::sections::Reader;
use super::{Definitions, refusal, yaml};
use crate::failure::Failure;

/// Each path is a file, `-` for standard input, or a folder with `.yaml` and `.yml` files at any depth.
///
/// # Errors
/// The first fault of each definition, with its file and line.
pub fn read(paths: &[PathBuf]) -> Result<Definitions, Failure> {
    let (mut reader, mut files) = (Reader::default(), Vec::new());
    for path in paths {
        let found = if path.is_dir() {
            files_in(path).map_err(|error| Failure::usage(error.to_string()))?
        } else {
            vec![path.clone()]
        };
        if found.is_empty() {
            return Err(Failure::usage(format!("{} holds no .yaml or .yml file", path.display())));
        }
        files.extend(found);
    }
    for file in &files {
        let text = text_file::read_at_most(file, yaml::BYTES_MAX as u64);
        let name = file_argument::input_name(file);
        reader.add(file, &text.map_err(|error| Failure::usage(format!("cannot read {name}: {error}")))?);
    }
    reader.finish().map_err(|errors| Failure::usage(refusal(&errors)))
}

/// Leaves out hidden entries, such as `.github` and the second copy in a mounted ConfigMap.
fn files_in(folder: &Path) -> walkdir::Result<Vec<PathBuf>> {
    let is_visible = |entry: &DirEntry| entry.depth() == 0 || !is_hidden(entry.file_name());
    let mut files = Vec::new();
    for entry in WalkDir::new(folder).follow_links(true).sort_by_file_name().into_iter().filter_entry(is_visible) {
        let path = match entry {
            Ok(entry) if entry.file_type().is_dir() => continue,
            Ok(entry) => entry.into_path(),
            // Following a link fails before the filter sees it. An editor's lock is a hidden link to nothing.
            Err(error) => match error.path().filter(|_| error.depth() > 0) {
                Some(path) if path.file_name().is_some_and(is_hidden) => continue,
                Some(path) if !path.is_dir() => path.to_owned(),
                Some(_) | None => return Err(error),
            },
        };
        let ending = path.extension().unwrap_or_default().to_ascii_lowercase();
        files.extend((ending == "yaml" || ending == "yml").then_some(path));
    }
    Ok(files)
}

fn is_hidden(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b".")
}
