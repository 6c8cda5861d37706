//! Finds the files of an export in a directory or a bucket, and puts them in the order of their offsets.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use thalweg_admin::failure::Failure;
use thalweg_bucket::Bucket;
use thalweg_common::file_argument::{self, DASH, input_name, is_dash};
use thalweg_common::format::list;
use thalweg_model::collect::CollectTree;

pub(crate) enum Source {
    File(PathBuf),
    Stdin(Box<dyn Read + Send>),
    Object(Bucket, String),
}

impl Source {
    pub(crate) fn name(&self) -> String {
        match self {
            Source::File(path) => input_name(path),
            Source::Stdin(_) => input_name(Path::new(DASH)),
            Source::Object(_, key) => key.clone(),
        }
    }

    /// The partition in the name of an exported file.
    pub(crate) fn partition(&self) -> Option<i32> {
        Exported::parse(&self.name()).map(|name| name.partition)
    }
}

/// What `TOPIC-PARTITION-FIRST-LAST.ENDING` says.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Exported<'a> {
    /// The end of a long name is replaced by `~` and a hash.
    topic: &'a str,
    partition: i32,
    first: u64,
    last: u64,
}

impl Exported<'_> {
    fn parse(path: &str) -> Option<Exported<'_>> {
        let mut parts = Path::new(path).file_stem()?.to_str()?.rsplitn(4, '-');
        let mut offset = || parts.next().filter(|digits| digits.len() == 20)?.parse().ok();
        let (last, first) = (offset()?, offset()?);
        let partition = parts.next()?.parse().ok()?;
        Some(Exported { topic: parts.next()?, partition, first, last })
    }

    fn is_of(&self, topic: &str) -> bool {
        self.topic == topic || self.topic.split_once('~').is_some_and(|(start, _)| topic.starts_with(start))
    }
}

/// The files that `paths` name or hold. `topics` selects among those of a directory; empty for all.
pub(crate) async fn find(paths: &[PathBuf], topics: &[String]) -> Result<Vec<Source>, Failure> {
    let mut sources = Vec::new();
    for path in paths {
        if let Some(url) = path.to_str().filter(|path| path.contains("://")) {
            let bucket = Bucket::open(url).map_err(|error| Failure::usage(error.to_string()))?;
            let keys = bucket.top_keys().await.map_err(|error| Failure::failed(error.to_string()))?;
            let keys = select(keys.into_iter(), topics).map_err(|failure| failure.at("the bucket"))?;
            sources.extend(keys.into_iter().map(|key| Source::Object(bucket.clone(), key)));
        } else if is_dash(path) {
            sources.push(Source::Stdin(file_argument::open(path).map_err(|error| unreadable(path, &error))?));
        } else if !path.metadata().map_err(|error| unreadable(path, &error))?.is_dir() {
            sources.push(Source::File(path.clone()));
        } else {
            let entries = path.read_dir().and_then(|entries| entries.collect::<io::Result<Vec<_>>>());
            let entries = entries.map_err(|error| unreadable(path, &error))?;
            let names = entries.iter().map(|entry| entry.file_name().to_string_lossy().into_owned());
            let names = select(names, topics).map_err(|failure| failure.at(&input_name(path)))?;
            sources.extend(names.into_iter().map(|name| Source::File(path.join(name))));
        }
    }
    Ok(sources)
}

pub(crate) fn unreadable(path: &Path, error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::NotFound => Failure::not_found(format!("there is no file {}", path.display())),
        _ => Failure::failed(format!("cannot read {}: {error}", input_name(path))),
    }
}

/// Refuses a directory whose files would mix topics or repeat records.
fn select(names: impl Iterator<Item = String>, topics: &[String]) -> Result<Vec<String>, Failure> {
    let is_data = |name: &String| !name.starts_with('.') && (name.ends_with(".ndjson") || name.ends_with(".parquet"));
    let is_wanted = |name: &String| {
        topics.is_empty() || Exported::parse(name).is_none_or(|name| topics.iter().any(|topic| name.is_of(topic)))
    };
    let mut names: Vec<String> = names.filter(is_data).filter(is_wanted).collect();
    if names.is_empty() {
        let of_topics = if topics.is_empty() { String::new() } else { format!(" of {}", list(topics)) };
        return Err(Failure::not_found(format!("there is no .parquet or .ndjson file{of_topics}")));
    }
    names.sort_by(|a, b| (Exported::parse(a), a).cmp(&(Exported::parse(b), b)));
    let exported: Vec<_> = names.iter().filter_map(|name| Some((name, Exported::parse(name)?))).collect();
    let found: BTreeSet<&str> = exported.iter().map(|(_, name)| name.topic).collect_tree();
    if topics.is_empty() && found.len() > 1 {
        return Err(Failure::usage(format!("the files are of topics {}; choose with --source-topic", list(found))));
    }
    for ((a, before), (b, after)) in exported.iter().zip(exported.iter().skip(1)) {
        if (before.topic, before.partition) == (after.topic, after.partition) && after.first <= before.last {
            return Err(Failure::usage(format!("{a} and {b} hold the same offsets; name the files to produce")));
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(prefix: &str, first: u64, last: u64) -> String {
        format!("{prefix}-{first:020}-{last:020}.parquet")
    }

    #[test]
    fn a_directory_gives_the_finished_files_of_one_topic_in_order() {
        let [a, b, other] = [name("t-1", 0, 9), name("t-1", 10, 10), name("t-1-1", 0, 9)];
        let all = [b.clone(), ".t-1.unfinished".into(), other.clone(), "README".into(), a.clone()];
        let select = |topics: &[String]| select(all.iter().cloned(), topics);
        assert_eq!(select(&["t".into()]).unwrap(), [a, b]);
        assert_eq!(select(&["t-1".into()]).unwrap(), [other]);
        assert!(select(&[]).unwrap_err().message().contains("topics t,t-1; choose with --source-topic"));
        assert_eq!(select(&["u".into()]).unwrap_err().kind().exit_code(), 3);
    }

    #[test]
    fn two_exports_of_the_same_records_are_refused() {
        let names = [name("t-0", 0, 9), name("t-0", 9, 12).replace("parquet", "ndjson")];
        assert!(select(names.into_iter(), &[]).unwrap_err().message().contains("same offsets"));
    }
}
