//! The store writes tables that the releases can read.

use std::fs;

use thalweg_coordinator::store::{Batch, KvStore, Space};

/// Method: a table's footer starts with the checksum type, and ends with the format version and a magic number of 8 bytes.
#[test]
fn the_tables_of_every_keyspace_have_the_released_format_and_checksum() {
    let dir = tempfile::tempdir().unwrap();
    let mut batch = Batch::default();
    for space in Space::ALL {
        batch.put(space, [0], [0]);
    }
    crate::open_store(dir.path()).unwrap().write(batch).unwrap();
    // Opening moves the write-ahead log into tables.
    drop(crate::open_store(dir.path()).unwrap());

    let files = fs::read_dir(dir.path().join("db")).unwrap().map(|file| file.unwrap().path());
    let tables = Vec::from_iter(files.filter(|path| path.extension().is_some_and(|ending| ending == "sst")));
    assert_eq!(tables.len(), Space::ALL.len());
    for table in tables {
        let bytes = fs::read(table).unwrap();
        let footer = bytes.last_chunk::<53>().unwrap();
        assert_eq!(footer[0], XXH3);
        assert_eq!(footer[41..45], 7_u32.to_le_bytes());
    }
}

const XXH3: u8 = 4;
