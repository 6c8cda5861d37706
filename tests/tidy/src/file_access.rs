//! Keeps a node's code from opening files by their paths, past the directories that it has pinned (REPLICATION G12).

/// `name` is the path from the root. Looks at the lines before the file's tests.
pub(crate) fn check(name: &str, text: &str, breaches: &mut Vec<String>) {
    let is_in = |places: &[&str]| places.iter().any(|place| name.starts_with(place));
    if !is_in(NODE_CODE) || is_in(EXEMPT) || crate::is_test(name) {
        return;
    }
    let lines = text.lines().map(str::trim_start).enumerate().take_while(|(_, line)| *line != "#[cfg(test)]");
    for (number, line) in lines.filter(|(_, line)| !line.starts_with("//") && !line.contains("\"/proc/")) {
        let names_function = line.split("std::fs::").skip(1).any(|rest| rest.starts_with(char::is_lowercase));
        let imports_module =
            line.starts_with("use std::{") && line.split(['{', '}', ',', ' ']).any(|word| word == "fs");
        let opens = OPTIONS.iter().any(|word| line.contains(word)) && !line.contains("open_with(");
        if names_function || imports_module || opens || BY_PATH.iter().any(|word| line.contains(word)) {
            breaches.push(format!("{name}:{}: a node's files need thalweg_world::fs or a Disk", number + 1));
        }
    }
}

const NODE_CODE: &[&str] =
    &["libs/storage/src/", "broker/src/", "coordinator/src/", "coordinator/rocks/src/", "thalweg/node/src/"];
/// These only read: the machine's files, or a directory before it is opened. Two are helpers of tests.
const EXEMPT: &[&str] = &[
    "thalweg/node/src/config/cgroup.rs",
    "thalweg/node/src/config/kafka/image.rs",
    "thalweg/node/src/data_dir/kafka.rs",
    "thalweg/node/src/data_dir/mounts.rs",
    "broker/src/api/documented.rs",
    "broker/src/partition/tier/read/testing.rs",
];
const BY_PATH: &[&str] = &["std::fs;", "std::fs::{self", "tokio::fs", "File::open(", "File::create"];
const OPTIONS: &[&str] = &["File::options()", "OpenOptions::new()"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_nodes_access_by_path_is_a_breach() {
        let count = |name: &str, text: &str| {
            let mut found = Vec::new();
            check(name, text, &mut found);
            found.len()
        };
        let by_path =
            "use std::fs;\nuse std::{fs, io};\nstd::fs::write(a, b);\nFile::options().open(a);\nFile::open(a);";
        assert_eq!((count("broker/src/a.rs", by_path), count("thalweg/cli/src/a.rs", by_path)), (5, 0));

        let pinned = "use std::fs::File;\nfs::open_with(a, File::options().write(true));\nstd::fs::read(\"/proc/a\");";
        assert_eq!(count("broker/src/a.rs", pinned), 0);
    }
}
