//! What leaders write to the bucket and delete from it: uploads, retention, DeleteRecords and garbage.

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;
use thalweg_tests::calls::{append, create_replicated_topic, list_offset, list_offset_at, read_from, topic_id};
use thalweg_tests::{Batch, Cli, Cluster, Conn, Record, until};

use super::fixture::objects_below;

/// The tiered topic `t`, with a replica on every broker. Each of its batches holds one record of 1,000 bytes.
struct Tiered {
    cluster: Cluster,
    cli: Cli,
    /// Of the partition's objects.
    folder: PathBuf,
    _bucket: TempDir,
}

impl Tiered {
    fn start(brokers: usize, configs: &[(&str, &str)]) -> Tiered {
        let properties = [
            "'log.retention.check.interval.ms' = 100",
            "'remote.delete.delay.ms' = 200",
            "'remote.object.bytes' = 4096",
        ];
        let (cluster, bucket) = (Cluster::start(brokers, &properties), tempfile::tempdir().unwrap());
        let (cli, mut conn) = (cluster.cli(), cluster.conn());
        cli.ok(&format!("cluster config set remote.storage.url=file://{}", bucket.path().display()));
        let configs = [&[("remote.storage.enable", "true"), ("remote.upload.interval.ms", "100")], configs].concat();
        assert_eq!(create_replicated_topic(&mut conn, "t", 1, brokers as i16, &configs).error_code, 0);
        cluster.until_in_sync("t", brokers);
        let folder = bucket.path().join(format!("topics/{}/0", topic_id(&mut conn, "t").simple()));
        Tiered { cluster, cli, folder, _bucket: bucket }
    }

    fn leader(&self) -> Conn {
        let addrs = self.cluster.addrs();
        let mut conn = Conn::open(addrs.split(',').nth(self.cluster.until_led("t")).unwrap());
        until("the leader serves", || list_offset(&mut conn, "t", 0, -1).0 == 0);
        conn
    }

    fn write(&self, offsets: std::ops::Range<i64>) {
        let mut conn = self.leader();
        for offset in offsets {
            assert_eq!(append(&mut conn, "t", Batch::of(vec![Record::keyed("k", &value(offset))]).encode()), offset);
        }
    }

    fn log_start(&self) -> i64 {
        list_offset(&mut self.leader(), "t", 0, -2).1
    }

    fn objects(&self) -> Vec<PathBuf> {
        objects_below(&self.folder)
    }

    /// The offsets of the records in all objects, committed or not.
    fn stored(&self) -> Vec<i64> {
        let bytes: Vec<u8> = self.objects().iter().flat_map(|path| fs::read(path).unwrap_or_default()).collect();
        let text = String::from_utf8_lossy(&bytes);
        text.split("record ").skip(1).filter_map(|rest| rest.get(..5)?.parse().ok()).collect()
    }

    fn until_stored(&self, offsets: std::ops::Range<i64>) {
        until(&format!("the bucket holds exactly {offsets:?}"), || self.stored().into_iter().eq(offsets.clone()));
    }

    /// ListOffsets reports the last offset that the head has committed (KIP-1005).
    fn until_committed(&self, end: i64) {
        until(&format!("the commit up to {end}"), || list_offset_at(&mut self.leader(), 9, "t", 0, -5).1 == end - 1);
    }

    fn assert_readable(&self, offsets: std::ops::Range<i64>) {
        assert_eq!(self.log_start(), offsets.start);
        assert_eq!(read_from(&mut self.leader(), "t", offsets.start), offsets.map(value).collect::<Vec<_>>());
    }

    fn elect_next(&self, brokers: usize) {
        let next = (self.cluster.until_led("t") + 1) % brokers;
        self.cli.ok(&format!("partition transfer-leader t --to {}", next + 1));
        until("the election", || self.cluster.leader("t") == Some(next));
    }
}

fn value(offset: i64) -> String {
    format!("record {offset:05}{}", ".".repeat(988))
}

#[test]
fn elections_just_under_the_size_limit_upload_each_record_once_and_delete_none() {
    let tiered = Tiered::start(2, &[("retention.bytes", "33000")]);
    for round in 0..3 {
        tiered.write(10 * round..10 * round + 10);
        tiered.elect_next(2);
        tiered.until_stored(0..10 * round + 10);
    }
    tiered.assert_readable(0..30);
    tiered.write(30..50);
    until("retention and the sweep", || {
        let start = tiered.log_start();
        start > 0 && tiered.stored().into_iter().eq(start..50)
    });
    assert!(tiered.log_start() < 20, "at least retention.bytes stay");
}

#[test]
fn a_trim_survives_the_leader_and_empties_the_bucket_without_further_records() {
    let mut tiered = Tiered::start(3, &[]);
    tiered.write(0..20);
    tiered.until_stored(0..20);
    tiered.cli.ok("topic trim t --to 11");
    let leader = tiered.cluster.until_led("t");
    tiered.cluster.kill(leader);
    until("another leader", || tiered.cluster.leader("t").is_some_and(|next| next != leader));
    tiered.assert_readable(11..20);
    until("the trimmed objects go", || tiered.stored().first().is_some_and(|first| (1..=11).contains(first)));
    tiered.cli.ok("topic trim t --to 20");
    until("only a footer is left", || tiered.stored().is_empty() && tiered.objects().len() == 1);
    tiered.write(20..22);
    tiered.until_stored(20..22);
}

#[test]
fn an_object_that_was_never_committed_is_outranked_and_deleted() {
    let tiered = Tiered::start(2, &[]);
    tiered.write(0..1);
    tiered.until_committed(1);
    tiered.elect_next(2);
    // The first leader's PUT for the next commit arrives after the election.
    let newest = tiered.objects().pop().unwrap();
    let mut fields: Vec<String> = newest.file_name().unwrap().to_str().unwrap().split('-').map(str::to_owned).collect();
    fields[1] = format!("{:016x}", u64::from_str_radix(&fields[1], 16).unwrap() + 1);
    let (late, foreign) = (tiered.folder.join(fields.join("-")), tiered.folder.join("notes.txt"));
    [&late, &foreign].into_iter().for_each(|path| fs::write(path, "late").unwrap());
    until("the sweep", || !late.exists());
    assert!(foreign.exists());
    assert_eq!(tiered.stored(), [0]);
}

#[test]
fn paused_uploads_resume_at_the_uploaded_end_and_switching_off_deletes_the_objects() {
    let tiered = Tiered::start(1, &[]);
    tiered.write(0..5);
    tiered.until_committed(5);
    tiered.cli.ok("topic alter t --set remote.log.copy.disable=true");
    tiered.write(5..30);
    assert_eq!(tiered.stored(), [0, 1, 2, 3, 4]);
    tiered.cli.ok("topic alter t --set remote.log.copy.disable=false");
    tiered.until_stored(0..30);
    tiered.cli.ok("topic alter t --set remote.storage.enable=false --set remote.log.delete.on.disable=true");
    tiered.until_stored(0..0);
    tiered.assert_readable(0..30);
    tiered.cli.ok("topic trim t --to 12");
    tiered.cli.ok("topic alter t --set remote.storage.enable=true");
    tiered.until_stored(12..30);
    tiered.assert_readable(12..30);
}

#[test]
fn retention_passes_the_uploaded_end_while_uploads_are_paused() {
    let tiered = Tiered::start(1, &[]);
    tiered.write(0..5);
    tiered.until_committed(5);
    tiered.cli.ok("topic alter t --set remote.log.copy.disable=true");
    tiered.write(5..10);
    tiered.cli.ok("topic alter t --set retention.ms=1");
    until("retention", || tiered.log_start() == 10);
    tiered.cli.ok("topic alter t --set retention.ms=-1 --set remote.log.copy.disable=false");
    tiered.write(10..12);
    tiered.until_stored(10..12);
    tiered.assert_readable(10..12);
}

#[test]
fn the_backup_of_a_compacted_log_shrinks_with_it() {
    let tiered = Tiered::start(1, &[("cleanup.policy", "compact")]);
    tiered.write(0..30);
    tiered.until_stored(0..30);
    tiered.cli.ok("topic compact t");
    tiered.until_stored(29..30);
    tiered.write(30..31);
    until("the next record", || tiered.stored().last() == Some(&30));
}
