//! Finds the directories of topics by their names, and unlinks those that no client can read. Everything here blocks on disks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use thalweg_model::{TopicId, TopicPartition};
use thalweg_storage::LogDir;

use super::LogDirs;

/// A directory that holds, or has held, a log of a named topic.
#[derive(Debug)]
pub(crate) struct NamedLog {
    pub topic: String,
    pub path: PathBuf,
    /// `None` if the directory names none.
    pub topic_id: Option<TopicId>,
    pub state: LogState,
    /// The directory's name may have only the beginning of a topic's name, so it may be another topic's.
    pub is_shortened: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogState {
    /// A replica's log, or its copy in another log directory. The broker may have it open.
    InUse,
    /// A stray, a damaged copy, or the log of a deleted topic.
    SetAside,
    /// It waits for its removal.
    Deleted,
}

impl LogDirs {
    /// `ids` has the names of topics whose directories may have another.
    pub(crate) fn logs_named(
        &self,
        dir: &LogDir,
        topics: &BTreeSet<String>,
        ids: &BTreeMap<TopicId, String>,
    ) -> io::Result<Vec<NamedLog>> {
        // The copy of a kept log has the topic's id in its name, but not the topic's name.
        let copies = dir.futures().map_err(io::Error::other)?.into_iter().filter_map(|(id, _, path)| {
            let topic = ids.get(&id)?.clone();
            Some(NamedLog { topic, path, topic_id: Some(id), state: LogState::InUse, is_shortened: false })
        });
        let mut found = Vec::from_iter(copies);
        // Not by `is_dir`: a partition's directory may be a symbolic link.
        for entry in self.disk.list(dir.path())? {
            let Some((tp, state)) = parse(&entry.name) else { continue };
            let (path, begins) = (dir.path().join(&entry.name), tp.topic.as_str());
            let is_shortened = begins.len() >= SHORTENED_LEN_MIN && entry.name != tp.to_string();

            if state != LogState::InUse
                && let Some((id, topic)) = dir.topic_id_in(&path)?.and_then(|id| ids.get_key_value(&id))
            {
                found.push(NamedLog { topic: topic.clone(), path, topic_id: Some(*id), state, is_shortened: false });
                continue;
            }

            let later = topics.range(begins.to_owned()..);
            for topic in later.take_while(|topic| *topic == begins || is_shortened && topic.starts_with(begins)) {
                let topic_id = dir.topic_id_in(&path)?;
                found.push(NamedLog { topic: topic.clone(), path: path.clone(), topic_id, state, is_shortened });
            }
        }
        Ok(found)
    }

    /// Removes the directories that wait for their removal and name no topic id, such as discarded partial copies.
    pub(crate) fn unlink_nameless(&self, dir: &LogDir) -> io::Result<()> {
        for entry in self.disk.list(dir.path())? {
            let path = dir.path().join(&entry.name);
            if matches!(parse(&entry.name), Some((_, LogState::Deleted))) && dir.topic_id_in(&path)?.is_none() {
                self.unlink_log(&path)?;
            }
        }
        Ok(())
    }

    /// Removes a directory that is not in use. The removal of a file is durable once its parent is synced.
    pub(crate) fn unlink_log(&self, path: &Path) -> io::Result<()> {
        // One by one, because a single long operation would count as a stuck disk. The file with the topic id goes last.
        self.unlink_files(path, |name| !name.ends_with(".metadata"))?;
        unless_absent(self.disk.remove_dir_all(path))
    }

    /// Removes the segments that a log has replaced or deleted, without their delay.
    pub(crate) fn unlink_retired(&self, path: &Path) -> io::Result<()> {
        match self.unlink_files(path, |name| name.ends_with(".deleted"))? {
            0 => Ok(()),
            _ => unless_absent(self.disk.sync_dir(path)),
        }
    }

    fn unlink_files(&self, dir: &Path, is_chosen: impl Fn(&str) -> bool) -> io::Result<usize> {
        let mut files = unless_absent(self.disk.list(dir))?;
        files.retain(|file| !file.is_dir && is_chosen(&file.name));
        files.iter().try_for_each(|file| unless_absent(self.disk.remove_file(&dir.join(&file.name))))?;
        Ok(files.len())
    }
}

/// From `TOPIC-PARTITION`, or `TOPIC-PARTITION.ID-KIND`.
fn parse(name: &str) -> Option<(TopicPartition, LogState)> {
    let state = match name.rsplit_once('-')?.1 {
        "stray" => LogState::SetAside,
        "delete" => LogState::Deleted,
        "future" => LogState::InUse,
        _ => return Some((TopicPartition::from_dir_name(name)?, LogState::InUse)),
    };
    Some((TopicPartition::from_dir_name(name.rsplit_once('.')?.0)?, state))
}

/// The background deletion may remove the same files.
fn unless_absent<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}

/// The suffix of a kept log leaves this much room, and later renames keep the shortened name.
const SHORTENED_LEN_MIN: usize = 96;
