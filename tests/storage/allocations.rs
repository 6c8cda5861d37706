//! Counts a node's allocations on the data path.

use std::fs;
use std::path::Path;
use std::process::Command;

use thalweg_tests::batch::read_values;
use thalweg_tests::calls::{Fetch, create_topic, init_producer_id, produce_request};
use thalweg_tests::{Batch, Node};

#[test]
fn each_further_batch_is_produced_and_fetched_with_at_most_two_allocations() {
    let dir = tempfile::tempdir().unwrap();
    let (library, counter) = (dir.path().join("allocations.so"), dir.path().join("count"));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/storage/allocations.c");
    let flags = ["-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", source, "-o"];
    assert!(Command::new("cc").args(flags).arg(&library).status().unwrap().success());
    fs::write(&counter, [0; 8]).unwrap();
    let variables = [("LD_PRELOAD", &library), ("ALLOCATION_COUNT", &counter)];
    let node =
        Node::start_with_variables(&[], &variables.map(|(name, path)| (name.to_owned(), path.display().to_string())));

    let [few, many] = [16, 80].map(|partition_count| allocations_of_a_round(&node, &counter, partition_count));

    assert!(few > 0, "nothing was counted");
    assert!(many <= few + 2 * 64, "{few} allocations for 16 batches, and {many} for 80");
}

/// A round produces one batch to each partition, and fetches them in a session. The node's timers allocate too, so the round with
/// the fewest allocations counts.
fn allocations_of_a_round(node: &Node, counter: &Path, partition_count: i32) -> u64 {
    let (mut conn, topic) = (node.conn(), format!("topic-{partition_count}"));
    assert_eq!(create_topic(&mut conn, &topic, partition_count, &[]).error_code, 0);
    let (producer_id, producer_epoch) = init_producer_id(&mut conn);
    let at = |offset: i32| Vec::from_iter((0..partition_count).map(|index| (index, i64::from(offset))));
    let session_id = Fetch { session_epoch: 0, ..Fetch::default() }.call(&mut conn, &topic, &at(0)).session_id;
    let count = || u64::from_ne_bytes(fs::read(counter).unwrap().try_into().unwrap());

    let round = |number: i32| {
        let batch = Batch::values(&[&"x".repeat(1000)]).producer(producer_id, producer_epoch, number).encode();
        let batches = Vec::from_iter((0..partition_count).map(|index| (index, Some(batch.clone()))));

        let before = count();
        conn.call(9, &produce_request(-1, &topic, &batches));
        let fetched =
            Fetch { session_id, session_epoch: number + 1, ..Fetch::default() }.call(&mut conn, &topic, &at(number));
        let after = count();

        let values = fetched.responses[0].partitions.iter().flat_map(|one| read_values(one.records.as_ref().unwrap()));
        assert_eq!(values.count(), batches.len());
        after - before
    };
    (0..100).map(round).min().unwrap()
}
