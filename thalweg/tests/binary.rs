//! Because this package has an integration test, `cargo test` builds the binary that the tests of whole nodes start.

use std::process::Command;

#[test]
fn only_a_development_build_says_that_it_is_one() {
    // The command ends at once, because this data directory cannot be created.
    let dev = Command::new(env!("CARGO_BIN_EXE_thalweg"))
        .args(["dev", "--data-dir", "/dev/null/data", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"])
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&dev.stderr);
    assert_eq!(said.contains("this is a development build"), cfg!(debug_assertions), "{said}");
}
