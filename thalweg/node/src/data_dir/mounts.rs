//! Refuses a new directory on a disk that the machine should have mounted, but has not (REPLICATION G12).
//!
//! Else: 1. the node starts before the mount; 2. it takes the bare path for a new disk, and acknowledges records there;
//! 3. the mount hides them.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use rustix::fs::{Access, access};

/// A `dir` that has the file `marker` is in use, and passes.
pub(crate) fn check(dir: &Path, marker: &str) -> Result<()> {
    if dir.join(marker).exists() {
        return Ok(());
    }
    // Without /proc, nothing is known to be missing.
    let Ok(mounted) = fs::read("/proc/self/mounts") else { return Ok(()) };
    let dir = resolved(dir);
    // Nothing is created there, so a broker whose disk has failed goes on with its other ones.
    if dir.ancestors().find(|above| above.exists()).is_some_and(|above| access(above, Access::WRITE_OK).is_err()) {
        return Ok(());
    }
    let depth = |point: &Path| point.components().count();
    let above = mounts(&mounted).filter(|(point, _)| dir.starts_with(point));
    let mounted_depth = above.map(|(point, _)| depth(&point)).max();

    for (point, source) in configured() {
        // A disk that is mounted further down holds the directory, whatever is missing above it.
        if dir.starts_with(&point) && depth(&point) > mounted_depth.unwrap_or(1) {
            bail!(
                "{} would be created without its disk: {} names the mount point {}, where nothing is mounted; mount the \
                 disk, or remove that entry",
                dir.display(),
                source.display(),
                point.display()
            );
        }
    }
    Ok(())
}

/// Each mount point of a disk in fstab(5) and in the administrator's systemd.mount(5) units, with the file that names it.
fn configured() -> Vec<(PathBuf, PathBuf)> {
    let table = fs::read(FSTAB).unwrap_or_default();
    let disks = mounts(&table).filter(|(_, kind)| *kind != b"tmpfs");
    let mut all = Vec::from_iter(disks.map(|(point, _)| (point, PathBuf::from(FSTAB))));
    let units = fs::read_dir(UNITS).into_iter().flatten().flatten().map(|entry| entry.path());
    for unit in units.filter(|path| path.extension().is_some_and(|extension| extension == "mount")) {
        let text = fs::read_to_string(&unit).unwrap_or_default();
        let point = text.lines().find_map(|line| line.trim().strip_prefix("Where="));
        let point = point.filter(|_| !text.lines().any(|line| line.trim() == "Type=tmpfs"));
        all.extend(point.map(|point| (PathBuf::from(point.trim()), unit)));
    }
    all.into_iter().filter(|(point, _)| point.is_absolute()).map(|(point, source)| (resolved(&point), source)).collect()
}

/// The mount point and the type of each line, in the format of fstab(5).
fn mounts(table: &[u8]) -> impl Iterator<Item = (PathBuf, &[u8])> {
    let lines = table.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii_start().starts_with(b"#"));
    lines.filter_map(|line| {
        let mut fields = line.split(u8::is_ascii_whitespace).filter(|field| !field.is_empty());
        Some((unescaped(fields.nth(1)?), fields.next().unwrap_or_default()))
    })
}

/// A space is written `\040`.
fn unescaped(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    while let [first, rest @ ..] = field {
        let octal = rest.get(..3).and_then(|digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 8).ok());
        let escaped = octal.filter(|_| *first == b'\\');
        bytes.push(escaped.unwrap_or(*first));
        field = if escaped.is_some() { &rest[3..] } else { rest };
    }
    OsString::from_vec(bytes).into()
}

/// Follows the links in the part of `path` that exists.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let real = |above: &Path| {
        let mut real = above.canonicalize().ok()?;
        real.extend(path.strip_prefix(above).ok()?);
        Some(real)
    };
    path.ancestors().find_map(real).unwrap_or_else(|| path.clone())
}

const FSTAB: &str = "/etc/fstab";
const UNITS: &str = "/etc/systemd/system";
