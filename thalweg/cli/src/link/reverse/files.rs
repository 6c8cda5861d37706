//! The folder with the records that a failback sets aside. A file is durable before its records are removed, and never replaced.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use thalweg_admin::failure::Failure;
use thalweg_common::record_json::{Printed, print_json};
use thalweg_wire::records::Record;
use thalweg_world::disk::create_dir_durable;
use thalweg_world::whole_file::{self, Access};

use super::report::TopicReport;

/// Of one topic in one failback.
pub(super) struct Folder(PathBuf);

/// Without a folder, it only counts.
pub(super) struct RecordFile<'a> {
    folder: Option<&'a Folder>,
    topic: &'a str,
    partition: i32,
    count: u64,
    /// With the first and the last offset.
    open: Option<(BufWriter<NamedTempFile>, i64, i64)>,
}

impl Folder {
    pub(super) fn at(path: PathBuf) -> Folder {
        Folder(path)
    }

    /// Each further failback of one link has a folder of its own. No topic's name has an '@'.
    pub(super) fn of_topic(dir: &Path, name: &str, reversal_count: u32) -> Folder {
        Folder(dir.join(if reversal_count == 0 { name.to_owned() } else { format!("{name}@{reversal_count}") }))
    }

    pub(super) fn store_report(&self, report: &TopicReport) -> Result<(), Failure> {
        let store = || -> io::Result<()> {
            create_dir_durable(&self.0)?;
            // A killed run leaves its unfinished files.
            for entry in fs::read_dir(&self.0)?.flatten() {
                if entry.file_name().to_string_lossy().starts_with(UNFINISHED) {
                    fs::remove_file(entry.path())?;
                }
            }
            whole_file::replace(&self.0.join(REPORT), &serde_json::to_vec_pretty(report)?, Access::Owner)
        };
        store().map_err(|error| self.failure(&error))
    }

    /// Of an earlier run.
    pub(super) fn report(&self) -> Option<TopicReport> {
        serde_json::from_slice(&fs::read(self.0.join(REPORT)).ok()?).ok()
    }

    pub(super) fn check_writable(&self) -> Result<(), Failure> {
        self.new_file().map(drop).map_err(|error| self.failure(&error))
    }

    /// Only its owner may read it.
    fn new_file(&self) -> io::Result<NamedTempFile> {
        create_dir_durable(&self.0)?;
        NamedTempFile::with_prefix_in(UNFINISHED, &self.0)
    }

    fn failure(&self, error: &io::Error) -> Failure {
        Failure::failed(format!("cannot write to {}: {error}", self.0.display()))
    }
}

impl<'a> RecordFile<'a> {
    pub(super) fn new(folder: Option<&'a Folder>, topic: &'a str, partition: i32) -> RecordFile<'a> {
        RecordFile { folder, topic, partition, count: 0, open: None }
    }

    pub(super) fn push(&mut self, record: &Record) -> Result<(), Failure> {
        self.count += 1;
        let Some(folder) = self.folder else { return Ok(()) };
        let (offset, failure) = (record.offset.0, |error| folder.failure(&error));
        let (mut out, first, _) = match self.open.take() {
            Some(open) => open,
            None => (BufWriter::new(folder.new_file().map_err(failure)?), offset, offset),
        };
        let printed = Printed {
            topic: self.topic,
            partition: self.partition,
            offset,
            timestamp: record.timestamp.0,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
        };
        print_json(&mut out, &printed).map_err(failure)?;
        self.open = Some((out, first, offset));
        Ok(())
    }

    /// Returns the count, and the path if there is a file. Other records than an earlier file has get another name.
    pub(super) fn finish(self, kind: &str) -> Result<(u64, Option<PathBuf>), Failure> {
        let (Some(folder), Some((out, first, last))) = (self.folder, self.open) else { return Ok((self.count, None)) };
        let stem = format!("{}-{first}-{last}-{}", self.partition, self.count);
        let store = || -> io::Result<PathBuf> {
            let file = out.into_inner()?;
            file.as_file().sync_all()?;
            let (mut path, mut number) = (folder.0.join(format!("{stem}.{kind}.ndjson")), 1);
            while path.exists() && !are_equal(&path, file.path())? {
                number += 1;
                path = folder.0.join(format!("{stem}.{number}.{kind}.ndjson"));
            }
            if !path.exists() {
                file.persist(&path)?;
            }
            sync_dir(&folder.0).map(|()| path)
        };
        Ok((self.count, Some(store().map_err(|error| folder.failure(&error))?)))
    }
}

fn are_equal(one: &Path, other: &Path) -> io::Result<bool> {
    let mut theirs = BufReader::new(File::open(other)?).split(b'\n');
    for line in BufReader::new(File::open(one)?).split(b'\n') {
        if Some(line?) != theirs.next().transpose()? {
            return Ok(false);
        }
    }
    Ok(theirs.next().is_none())
}

fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

const UNFINISHED: &str = ".unfinished-";
const REPORT: &str = "report.json";
