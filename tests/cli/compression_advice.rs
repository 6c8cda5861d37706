//! `doctor` says what compression would save on a disk at its limit.

use std::process::Command;
use std::sync::mpsc::{self, TryRecvError};
use std::{fs, thread};

use thalweg_tests::batch::Codec;
use thalweg_tests::calls::produce_request;
use thalweg_tests::{Batch, Cli, Node, Record};

/// Goal: only the topic that would shrink is named, and only while the disk is the limit. Method: three topics get the same
/// bytes, first on a disk that takes no time and then on a modelled slow one.
#[test]
fn only_compressible_batches_on_a_saturated_disk_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let [library, ledger] = ["disk.so", "ledger"].map(|name| dir.path().join(name).display().to_string());
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/chaos/parts/overload/disk.c");
    assert!(Command::new("cc").args(["-shared", "-fPIC", source, "-o", &library]).status().unwrap().success());
    let variables = [
        ("LD_PRELOAD", &*library),
        ("DISK_LEDGER", &*ledger),
        ("DISK_SYNC_MS", "20"),
        ("DISK_BYTES_PER_SECOND", "4000000"),
    ];
    let node = Node::start_with_variables(&[], &variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let cli = Cli::at(node.addr());
    cli.ok("topic create logs noise packed -p 1");

    let line =
        |number| Record::of(&format!(r#"{{"level":"info","path":"/shop/cart/items","status":200,"n":{number}}}"#));
    let noise = |_| Record { value: Some(Vec::from_iter((0..1_000).map(|_| rand::random::<u8>())).into()), ..line(0) };
    let hex = |_| Record::of(&String::from_iter((0..64).map(|_| format!("{:016x}", rand::random::<u64>()))));
    let requests = [
        ("logs", Batch::of((0..12_000).map(line).collect())),
        ("noise", Batch::of((0..900).map(noise).collect())),
        ("packed", Batch::of((0..1_500).map(hex).collect()).codec(Codec::Zstd)),
    ];
    let requests = requests.map(|(topic, batch)| produce_request(1, topic, &[(0, Some(batch.encode()))]));

    assert_eq!(node.conn().call(9, &requests[0]).responses[0].partition_responses[0].error_code, 0);
    assert!(!cli.run("doctor").out.contains("zstd"));

    fs::write(&ledger, "").unwrap();
    let report = thread::scope(|scope| {
        // The producers end when their senders are dropped, also by a panic.
        let _senders = Vec::from_iter(requests.iter().cycle().take(9).map(|request| {
            let (mut conn, (sender, ended)) = (node.conn(), mpsc::channel::<()>());
            scope.spawn(move || {
                while ended.try_recv() == Err(TryRecvError::Empty) {
                    conn.call(9, request);
                }
            });
            sender
        }));
        let report = cli.run_until("doctor", |ran| ran.out.contains("zstd")).out;
        fs::remove_file(&ledger).unwrap();
        report
    });
    assert!(report.contains("topic logs stores uncompressed batches on the saturated disk of broker 1"), "{report}");
    assert!(report.contains("topic alter logs --set compression.type=zstd"), "{report}");
    assert_eq!(report.matches("stores uncompressed batches").count(), 1, "{report}");
    let saved = report.split_once("zstd saves ").and_then(|(_, rest)| rest.split('%').next()?.parse::<u32>().ok());
    assert!(saved.is_some_and(|percent| (80..100).contains(&percent)), "{report}");
}
