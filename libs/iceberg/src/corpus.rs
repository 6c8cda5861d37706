//! Replays the fuzz corpus: manifest lists that PyIceberg and Spark wrote, in each codec.

use std::fs;
use std::path::Path;

use crate::manifest::{Manifest, read_list, write_list};

#[test]
fn lists_of_other_writers_are_kept_and_damaged_ones_are_survived() {
    let dir = Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("../../tests/fuzz/corpus/manifest_list");
    for name in ["pyiceberg", "spark", "null", "snappy", "zstandard", "old-names"] {
        let input = fs::read(dir.join(name)).unwrap();
        let manifests = read_list(&input).unwrap();
        assert_eq!(manifests.iter().map(Manifest::file_count).sum::<i64>(), 1, "{name}");
        assert_eq!(read_list(&write_list(&manifests, &[]).unwrap()), Ok(manifests), "{name}");
        for position in (0..30).chain(input.len() - 100..input.len()) {
            assert!(read_list(&input[..position]).is_err(), "{name} cut at {position}");
            let mut changed = input.clone();
            changed[position] ^= 0xff;
            let _ = read_list(&changed);
        }
    }
}
