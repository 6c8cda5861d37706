//! A disk is mounted over a directory of a running node (REPLICATION G12).

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use thalweg_tests::batch::Batch;
use thalweg_tests::calls::{append, create_topic, read_from};
use thalweg_tests::{Node, tethered, until};

use crate::full_disk::small_disk;

#[test]
fn a_disk_that_is_mounted_over_the_data_directory_is_not_changed() {
    mount_under_a_running_node("");
}

#[test]
fn a_disk_that_is_mounted_over_a_log_directory_is_not_changed() {
    mount_under_a_running_node("logs");
}

#[test]
fn a_disk_that_is_mounted_over_the_coordinators_store_is_not_changed() {
    mount_under_a_running_node("coordinator");
}

/// Method: one node writes the disk. A second node runs on the bare path, and `folder` of the disk is mounted over its own.
fn mount_under_a_running_node(folder: &str) {
    let Some(root) = small_disk(1024) else { return };
    let (disk, bare) = (root.join("disk"), root.join("bare"));
    let mut owner = node_with_record(&disk, "on the disk");
    // The second start turns RocksDB's log into tables. The kill leaves the journal.
    owner.kill();
    owner.restart();
    owner.kill();
    let before = contents(&disk);

    for is_stopped in [true, false] {
        let mut node = node_with_record(&bare, "on the bare path");
        run("mount", &["--bind".as_ref(), &disk.join(folder), &bare.join(folder)]);
        if is_stopped {
            node.stop();
        } else {
            until("the node exits", || !node.is_alive());
            let log = node.log();
            let named = bare.join(folder).components().as_path().display().to_string();
            assert!(log.contains(&format!("{named} now names another directory")), "{log}");
            assert!(!log.contains("/proc/self/fd"), "{log}");
        }
        let after = contents(&disk);
        let changed =
            Vec::from_iter(before.keys().chain(after.keys()).filter(|file| before.get(*file) != after.get(*file)));
        assert!(changed.is_empty(), "{changed:?}");

        run("umount", &[&bare.join(folder)]);
        node.restart();
        assert_eq!(read_from(&mut node.conn(), "t", 0), ["on the bare path"]);
        node.kill();
        fs::remove_dir_all(&bare).unwrap();
    }
    owner.restart();
    assert_eq!(read_from(&mut owner.conn(), "t", 0), ["on the disk"]);
}

/// Method: after the mounts, a second directory is replaced, and only that one is reported.
#[test]
fn a_remount_and_a_bind_mount_of_the_same_directory_change_nothing() {
    let Some(root) = small_disk(1024) else { return };
    let data = root.join("data");
    let mut node = node_with_record(&data, "a");
    run("mount", &["-o".as_ref(), "remount,size=1100m".as_ref(), &root]);
    run("mount", &["--bind".as_ref(), &data, &data]);

    assert_eq!(create_topic(&mut node.conn(), "new", 1, &[]).error_code, 0);
    append(&mut node.conn(), "new", Batch::values(&["b"]).encode());
    let last_checked = data.join("coordinator/db");
    run("mount", &["-t".as_ref(), "tmpfs".as_ref(), "none".as_ref(), &last_checked]);
    until("the node exits", || !node.is_alive());

    let log = node.log();
    assert!(log.contains(&format!("{} now names", last_checked.display())) && !log.contains("goes offline"), "{log}");
    run("umount", &[&last_checked]);
    node.restart();
    assert_eq!(read_from(&mut node.conn(), "new", 0), ["b"]);
}

/// Method: the test's own table covers /etc/fstab, within its mount namespace.
#[test]
fn a_node_does_not_begin_on_the_bare_path_of_a_disk_that_is_not_mounted() {
    let Some(root) = small_disk(1024) else { return };
    let (point, table) = (root.join("a disk"), root.join("fstab"));
    let (old, new) = (point.join("old"), point.join("new"));
    fs::create_dir(&point).unwrap();
    let mut earlier = node_with_record(&old, "a");
    earlier.kill();
    let entry = |point: &Path| format!("LABEL=x {} ext4 nofail\n", point.display().to_string().replace(' ', "\\040"));
    let (other, logs) = (entry(&root.join("other")), entry(&root.join("data/logs")));
    fs::write(&table, format!("# {other}{}{}{logs}", other.replace("ext4", "tmpfs"), entry(&point))).unwrap();
    run("mount", &["--bind".as_ref(), &table, "/etc/fstab".as_ref()]);

    for (data_dir, missing) in [(new.clone(), point.clone()), (root.join("data"), root.join("data/logs"))] {
        let Err(refusal) = Node::try_start_in(&data_dir, &[]) else { panic!("{data_dir:?} is in use") };
        assert!(refusal.contains(&format!("mount point {}, where nothing", missing.display())), "{refusal}");
    }
    assert!(!new.exists() && !root.join("data/logs").exists());
    earlier.restart();
    assert_eq!(read_from(&mut earlier.conn(), "t", 0), ["a"]);
    earlier.kill();
    node_with_record(&root.join("other"), "b");

    run("mount", &["-t".as_ref(), "tmpfs".as_ref(), "none".as_ref(), &point]);
    node_with_record(&new, "c");
}

fn node_with_record(data_dir: &Path, value: &str) -> Node {
    let node = Node::try_start_in(data_dir, &[]).unwrap();
    assert_eq!(create_topic(&mut node.conn(), "t", 1, &[]).error_code, 0);
    append(&mut node.conn(), "t", Batch::values(&[value]).encode());
    node
}

fn run(program: &str, arguments: &[&Path]) {
    assert!(tethered(program).args(arguments).status().unwrap().success(), "{program} {arguments:?}");
}

/// The bytes of each file below `dir`, and `None` for each folder.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(contents(&path));
        }
        found.insert(path.clone(), fs::read(path).ok());
    }
    found
}
