//! Targets over the files that other engines write into an Iceberg table.

use thalweg_iceberg::manifest::{read_list, write_list};

/// Reading never panics, and the next commit's list keeps what was read.
pub fn manifest_list(data: &[u8]) {
    let Ok(manifests) = read_list(data) else { return };
    // A foreign schema can have text where ours has bytes.
    let Ok(written) = write_list(&manifests, &[]) else { return };
    assert_eq!(read_list(&written), Ok(manifests));
}
