//! Matches subscription patterns against topic names, off the network threads and once per pattern and set of topics.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use thalweg_model::TopicName;
use thalweg_wire::re2::Alphabet;
use tokio::sync::{OnceCell, Semaphore};

use crate::api::re2;
use crate::machine::api::authorizer::AclIndex;
use crate::machine::image::{Image, TopicNames};

pub(crate) struct Patterns {
    catalog: Mutex<Arc<Catalog>>,
    threads: Arc<Semaphore>,
}

/// The topic names and ACLs that a pattern's matches depend on.
#[derive(Default)]
pub(in crate::api) struct Catalog {
    pub version: u64,
    names: Arc<TopicNames>,
    acls: Arc<AclIndex>,
    matches: Mutex<HashMap<String, Arc<OnceCell<Matches>>>>,
}

/// Sorted names, or why the pattern is refused.
type Matches = Result<Arc<[TopicName]>, String>;

impl Default for Patterns {
    fn default() -> Patterns {
        Patterns { catalog: Mutex::default(), threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }
}

impl Patterns {
    pub(in crate::api) fn catalog(&self, image: &Image) -> Arc<Catalog> {
        let mut catalog = self.catalog.lock();
        if !Arc::ptr_eq(&catalog.names, &image.names) || !Arc::ptr_eq(&catalog.acls, &image.acls) {
            let (names, acls) = (Arc::clone(&image.names), Arc::clone(&image.acls));
            *catalog = Arc::new(Catalog { version: image.index, names, acls, matches: Mutex::default() });
        }
        Arc::clone(&catalog)
    }

    pub(in crate::api) async fn matches(&self, catalog: &Catalog, pattern: &str) -> Matches {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(format!("it has {} bytes, and the limit is {PATTERN_BYTES_MAX}", pattern.len()));
        }
        let cell = {
            let mut cache = catalog.matches.lock();
            if cache.len() > CACHED_MAX {
                cache.clear();
            }
            Arc::clone(cache.entry(pattern.to_owned()).or_default())
        };
        let compute = || async {
            let permit = Arc::clone(&self.threads).acquire_owned().await;
            let (pattern, names) = (pattern.to_owned(), Arc::clone(&catalog.names));
            let search = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                search(&pattern, names.values())
            });
            search.await.map_err(|error| error.to_string())?
        };
        cell.get_or_init(compute).await.clone()
    }
}

fn search<'a>(pattern: &str, names: impl Iterator<Item = &'a TopicName>) -> Matches {
    let regex = re2::compile(pattern, Alphabet::Ascii, COMPILED_BYTES_MAX);
    let (regex, start) = (regex.map_err(|error| format!("{:.500}", error.to_string()))?, Instant::now());
    let mut matches = Vec::new();
    for name in names {
        if start.elapsed() > SEARCH_TIME_MAX {
            return Err(format!(
                "matching it against all topics takes over {} s; simplify it",
                SEARCH_TIME_MAX.as_secs()
            ));
        }
        if regex.is_match(name.as_str().as_bytes()) {
            matches.push(name.clone());
        }
    }
    matches.sort();
    Ok(matches.into())
}

const PATTERN_BYTES_MAX: usize = 16 << 10;
const COMPILED_BYTES_MAX: usize = 1 << 20;
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);
const THREADS_MAX: usize = 2;
const CACHED_MAX: usize = 256;
