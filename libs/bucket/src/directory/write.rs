//! Stores one object of a `file://` bucket.
//!
//! `object_store` creates every missing parent of a file. If the bucket's directory disappears during a write, as on a lost mount, it
//! would create the directory again on the wrong disk, and report success. These functions create folders only below the root.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use object_store::{PutMode, PutPayload};

/// Makes `path`, which lies below `root`, appear whole and durably. With [`PutMode::Create`], an existing file is kept.
pub(super) fn store(root: &Path, path: &Path, payload: &PutPayload, mode: &PutMode) -> io::Result<()> {
    let folder = path.parent().unwrap_or(root);
    let (mut file, staging) = create_staging(root, folder, path)?;

    let written = payload.iter().try_for_each(|part| file.write_all(part)).and_then(|()| file.sync_all());
    // Some FUSE file systems store a file only when it is closed, and `drop` ignores that error.
    let written = written.and(nix::unistd::close(file).map_err(io::Error::from));

    let is_renamed = *mode != PutMode::Create;
    let published = written.and_then(|()| match is_renamed {
        true => fs::rename(&staging, path),
        false => unless_present(fs::hard_link(&staging, path)),
    });
    if published.is_err() || !is_renamed {
        // A sweep removes what is left.
        let _ = fs::remove_file(&staging);
    }
    published.and_then(|()| sync(folder))
}

/// Creates `folder` and its missing parents below `root`, durably. Fails if `root` is missing.
pub(super) fn create_folder(root: &Path, folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| folder != root && !folder.is_dir()) else { return Ok(()) };
    create_folder(root, parent)?;
    unless_present(fs::create_dir(folder))?;
    sync(parent)
}

/// Creates `NAME#NUMBER`, with the lowest number that no other writer uses. Listings leave such names out.
fn create_staging(root: &Path, folder: &Path, path: &Path) -> io::Result<(File, PathBuf)> {
    let (mut number, mut attempts_left) = (1_u32, FOLDER_ATTEMPTS_MAX);
    loop {
        let mut staging = path.as_os_str().to_owned();
        staging.push(format!("#{number}"));
        match create_folder(root, folder).and_then(|()| File::create_new(&staging)) {
            Ok(file) => return Ok((file, staging.into())),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            // A concurrent deletion removes the folders that are empty, also those that were just created.
            Err(error) if error.kind() == io::ErrorKind::NotFound && attempts_left > 0 => attempts_left -= 1,
            Err(error) => return Err(error),
        }
    }
}

fn unless_present(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

const FOLDER_ATTEMPTS_MAX: u32 = 100;
