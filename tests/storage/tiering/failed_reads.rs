//! Reads from a store that is down, slow or damaged, or whose objects are deleted meanwhile.

use std::thread;
use std::time::Duration;

use kafka_protocol::messages::FetchRequest;
use thalweg_tests::batch::{now_ms, read_values};
use thalweg_tests::calls::{Fetch, append, create_topic, delete_topic, list_offset, read_from};
use thalweg_tests::cluster::kcat;
use thalweg_tests::s3::Faults;
use thalweg_tests::{Batch, ErrorCode, Record, S3, until, until_value};
use uuid::Uuid;

use super::fixture::{EVICTING, Tiered, value};

/// It waits longer than the connection's timeout, so only a wake-up ends it in time.
fn patient() -> Fetch {
    Fetch { max_wait_ms: 600_000, ..Fetch::default() }
}

fn hold_gets(s3: &S3, key: &str) {
    s3.set_faults(Faults { holds_gets: Some(key.to_owned().leak()), ..Faults::default() });
}

#[test]
fn a_consumer_waits_for_the_end_of_an_outage_and_keeps_its_offset() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[EVICTING]);
    let outages =
        [Faults { is_down: true, ..Faults::default() }, Faults { throttled_requests: u64::MAX, ..Faults::default() }];
    for (start, faults) in [0, 10].into_iter().zip(outages) {
        tiered.write_and_evict(start..start + 5);
        s3.set_faults(faults);
        let (mut conn, mut waiting) = (tiered.leader(), tiered.leader());
        let id = waiting.send(12, &patient().request("t", Uuid::nil(), &[(0, start)]));
        tiered.until_health_says(&["cannot read older records of 1 partition(s)"]);
        let data = Fetch::default().one(&mut conn, "t", start);
        assert_eq!((data.error_code, data.log_start_offset, data.records.unwrap_or_default().len()), (0, 0, 0));
        tiered.write(start + 5..start + 10);
        assert!(read_from(&mut conn, "t", start + 5).into_iter().eq((start + 5..start + 10).map(value)));

        s3.set_faults(Faults { cut_bodies: 3, ..Faults::default() });
        let data = waiting.receive::<FetchRequest>(12, id).responses.remove(0).partitions.remove(0);
        assert_eq!((data.error_code, &read_values(&data.records.unwrap())[0]), (0, &value(start)));
        tiered.assert_readable(0..start + 10);
        tiered.until_healthy();
    }
}

#[test]
fn corrupt_objects_are_named_and_damage_no_replica() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 2, &[EVICTING]);
    (0..4).for_each(|offset| tiered.write_and_evict(offset..offset + 1));
    // A follower that still has the records would upload them again.
    until("both replicas have evicted", || (0..2).all(|broker| tiered.segments(broker).iter().all(|one| one.0 >= 4)));
    let keys = [0, 1, 2].map(|offset| tiered.key_with(&s3, offset));
    let intact = keys.each_ref().map(|key| s3.object(key).unwrap());
    s3.corrupt(&keys[0], 500);
    s3.corrupt(&keys[1], intact[1].len() - 30);
    s3.insert(&keys[2], intact[2].slice(..500));
    let mut conn = tiered.leader();
    for offset in 0..3 {
        assert_eq!(patient().one(&mut conn, "t", offset).error_code, ErrorCode::KafkaStorageError.code());
    }
    assert_eq!(list_offset(&mut conn, "t", 0, 0).0, ErrorCode::KafkaStorageError.code());
    tiered.write(4..5);
    assert_eq!(read_from(&mut conn, "t", 3), [value(3), value(4)]);
    assert_eq!((tiered.log_start(), tiered.cluster.leader("t")), (0, Some(1)));

    tiered.until_health_says(&["cannot read older records", &keys[0]]);
    tiered.cli.ok("topic trim t --to 1");
    tiered.until_health_says(&["cannot read older records", &keys[1]]);
    (1..3).for_each(|number| s3.insert(&keys[number], intact[number].clone()));
    until("the objects are read again", || (1..3).all(|offset| patient().one(&mut conn, "t", offset).error_code == 0));
    tiered.assert_readable(1..5);
    tiered.until_healthy();
    until("all checks pass", || tiered.cli.run("cluster health").code == 0);
    let log = std::fs::read_to_string(tiered.cluster.log_dir(1).parent().unwrap().with_extension("log")).unwrap();
    assert!(!log.contains("a log cannot be read"), "{log}");
}

#[test]
fn default_clients_get_their_records_if_each_get_takes_two_seconds() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[EVICTING]);
    append(&mut tiered.leader(), "t", Batch::values(&["a", "b"]).encode());
    tiered.until_evicted(2);
    s3.set_faults(Faults { get_delay: Duration::from_secs(2), ..Faults::default() });
    let kcat = kcat(&["-b", &tiered.cluster.addrs(), "-C", "-t", "t", "-o", "beginning", "-e", "-q"]);
    thread::scope(|scope| {
        if let Some(mut kcat) = kcat {
            scope.spawn(move || assert_eq!(kcat.output().unwrap().stdout, b"a\nb\n"));
        }
        assert_eq!(tiered.cli.ok("topic consume t -e").out, "a\nb\n");
    });
}

#[test]
fn a_get_that_does_not_return_delays_no_local_partition() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[EVICTING]);
    tiered.write_and_evict(0..3);
    let (mut conn, mut producer) = (tiered.leader(), tiered.leader());
    assert_eq!(create_topic(&mut conn, "local", 1, &[]).error_code, 0);
    hold_gets(&s3, &tiered.key_with(&s3, 0));
    for offset in 0..3 {
        let mut request = patient().request("t", Uuid::nil(), &[(0, 0)]);
        request.topics.extend(patient().request("local", Uuid::nil(), &[(0, offset)]).topics);
        let id = conn.send(12, &request);
        s3.until(|counts| counts.held_gets > 0);
        append(&mut producer, "local", Batch::values(&["v"]).encode());
        let topics = conn.receive::<FetchRequest>(12, id).responses;
        let read = topics.iter().map(|topic| &topic.partitions[0]);
        let read = read.map(|data| (data.error_code, read_values(data.records.as_deref().unwrap_or_default()).len()));
        assert_eq!(Vec::from_iter(read), [(0, 0), (0, 1)]);
    }
    s3.heal();
    tiered.assert_readable(0..3);
}

/// The lookup has chosen the first object, which is gone when its GET arrives.
#[test]
fn a_time_lookup_that_a_trim_overtakes_agrees_with_an_untiered_twin() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[EVICTING]);
    let (mut conn, time) = (tiered.leader(), now_ms());
    assert_eq!(create_topic(&mut conn, "twin", 1, &[]).error_code, 0);
    for offset in 0..3 {
        let batch = Batch::of(vec![Record::of(&value(offset)).at(time - 10 + offset)]).encode();
        assert_eq!(["t", "twin"].map(|topic| append(&mut conn, topic, batch.clone())), [offset; 2]);
        tiered.until_evicted(offset + 1);
    }
    hold_gets(&s3, &tiered.key_with(&s3, 0));
    let lookup = thread::spawn(move || {
        // Clients repeat a lookup that has waited too long.
        let ask = || list_offset(&mut conn, "t", 0, time - 10);
        until_value("the lookup", ask, |(error, ..)| *error != ErrorCode::KafkaStorageError.code())
    });
    s3.until(|counts| counts.held_gets > 0);
    for topic in ["t", "twin"] {
        tiered.cli.ok(&format!("topic trim {topic} --to 2"));
    }
    tiered.until_bucket_holds(&s3, 2..3);
    s3.heal();
    let expected = list_offset(&mut tiered.leader(), "twin", 0, time - 10);
    assert_eq!((lookup.join().unwrap(), expected.1), (expected, 2));
    tiered.until_healthy();
}

#[test]
fn a_consumer_whose_object_is_deleted_during_a_pause_or_a_get_does_not_stall() {
    let s3 = S3::start();
    let tiered = Tiered::start(&s3, 1, &[EVICTING]);
    let mut conn = tiered.leader();
    for start in [0, 2, 4, 6] {
        let batch = Batch::values(&[&value(start), &value(start + 1)]);
        append(&mut conn, "t", batch.encode());
        tiered.until_evicted(start + 2);
    }
    let out_of_range = ErrorCode::OffsetOutOfRange.code();
    assert_eq!(read_values(&patient().one(&mut conn, "t", 0).records.unwrap()).len(), 2);
    tiered.cli.ok("topic trim t --to 2");
    tiered.until_bucket_holds(&s3, 2..8);
    assert_eq!(patient().one(&mut conn, "t", 1).error_code, out_of_range, "the cache still has the record");

    let mut during_get = |offset, delete: &dyn Fn()| {
        hold_gets(&s3, &tiered.key_with(&s3, offset));
        let id = conn.send(12, &patient().request("t", Uuid::nil(), &[(0, offset)]));
        s3.until(|counts| counts.held_gets > 0);
        delete();
        let error_code = conn.receive::<FetchRequest>(12, id).responses[0].partitions[0].error_code;
        until("the object's deletion", || !tiered.in_bucket(&s3).contains(&offset));
        s3.heal();
        s3.until(|counts| counts.held_gets == 0);
        tiered.until_healthy();
        error_code
    };
    assert_eq!(during_get(2, &|| drop(tiered.cli.ok("topic trim t --to 4"))), out_of_range);
    assert_eq!(read_values(&patient().one(&mut tiered.leader(), "t", 4).records.unwrap()), [value(4), value(5)]);
    tiered.cli.ok("cluster config set delete.topic.grace.ms 0");
    let error_code = during_get(6, &|| assert_eq!(delete_topic(&mut tiered.leader(), "t"), 0));
    let is_gone = [ErrorCode::UnknownTopicOrPartition, ErrorCode::NotLeaderOrFollower].map(ErrorCode::code);
    assert!(is_gone.contains(&error_code), "{error_code}");
}
