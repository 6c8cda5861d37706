//! Three replicas that write, copy, clean and crash at random, compared with the list of committed records.
//!
//! `CLEANER_SEEDS` sets the number of seeds.

use std::collections::BTreeMap;

use thalweg_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_storage::cleaner::{CleaningJob, Progress};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::{Record, RecordBatchBuilder};
use thalweg_world::disk::{Disk, Survival};

use super::harness::{Random, Replica, decode, keyed, table};
use crate::support::{flush, marker, stamped};

#[test]
fn all_replicas_keep_the_last_committed_record_of_each_key() {
    for seed in 0..std::env::var("CLEANER_SEEDS").map_or(20, |count| count.parse().unwrap()) {
        let run = || {
            let mut world = World::new(seed);
            (0..400).for_each(|_| world.step());
            world.finish();
        };
        assert!(std::panic::catch_unwind(run).is_ok(), "seed {seed}");
    }
}

struct World {
    random: Random,
    /// The first one leads.
    replicas: [Replica; 3],
    jobs: [Option<CleaningJob>; 3],
    now: Timestamp,
    epoch: LeaderEpoch,
    /// The highest offset that all replicas had cleaned at some time.
    removal_offset: Offset,
    committed: BTreeMap<Offset, Record>,
    /// The epoch of each offset.
    epochs: Vec<LeaderEpoch>,
    /// Producers 0 and 1 are transactional, 2 is idempotent.
    sequences: [i32; 3],
    open: [Vec<Record>; 2],
}

impl World {
    fn new(seed: u64) -> World {
        let (jobs, committed, epochs, sequences, open) = Default::default();
        let (random, replicas) = (Random(seed), std::array::from_fn(|_| Replica::new()));
        let (now, epoch, removal_offset) = (Timestamp(5000), LeaderEpoch(0), Offset::ZERO);
        World { random, replicas, jobs, now, epoch, removal_offset, committed, epochs, sequences, open }
    }

    fn step(&mut self) {
        self.now.0 += 7;
        let (any, follower, leader) = (self.random.below(3), 1 + self.random.below(2), self.replicas[0].log.view());
        match self.random.below(100) {
            0..22 => self.produce(),
            22..32 => self.end_transaction(follower - 1),
            32..48 => _ = self.replicas[follower].fetch(&leader, self.random.below(900)),
            48..55 => self.replicas[any].roll(),
            55..90 => self.clean_one_step(any),
            90..92 => self.replicas[any].dir.write_checkpoints().unwrap(),
            92..94 => self.replicas[any].log.close_sealed(),
            94..97 => self.crash(any),
            97..99 => {
                while self.replicas[follower].fetch(&leader, 900) {}
                self.replicas.swap(0, follower);
                self.jobs.swap(0, follower);
                self.replicas[follower].log.forget_empty_epochs();
                self.epoch.0 += 1;
            }
            _ => (self.replicas[follower], self.jobs[follower]) = (Replica::new(), None),
        }
        if self.random.below(8) == 0 {
            self.check(any);
        }
    }

    fn produce(&mut self) {
        let keys: String =
            (0..=self.random.below(4)).map(|_| char::from(b"aaabbbcdefghijABCDEFG"[self.random.below(21)])).collect();
        let codec = *Compression::ALL.get(self.random.below(20)).unwrap_or(&Compression::None);
        let (mut builder, producer) = (RecordBatchBuilder::new(codec), self.random.below(4));
        if let Some(sequence) = self.sequences.get_mut(producer) {
            builder = builder.producer(ProducerId(producer as i64), ProducerEpoch(0), *sequence);
            *sequence += keys.len() as i32;
        }
        let time = Timestamp(self.now.0 - self.random.below(300) as i64);
        let records = self.append(keyed(if producer < 2 { builder.transactional() } else { builder }, &keys, time));
        match self.open.get_mut(producer) {
            Some(open) => open.extend(records),
            None => self.committed.extend(records.into_iter().map(|record| (record.offset, record))),
        }
    }

    fn end_transaction(&mut self, producer: usize) {
        let is_commit = self.random.below(2) == 0;
        self.append(marker(producer as i64, 0, is_commit));
        self.committed
            .extend(self.open[producer].drain(..).filter(|_| is_commit).map(|record| (record.offset, record)));
    }

    fn append(&mut self, batch: Vec<u8>) -> Vec<Record> {
        let leader = &mut self.replicas[0];
        let records = decode(&stamped(&batch, leader.log.log_end_offset(), self.epoch));
        leader.log.begin_epoch(self.epoch).unwrap();
        leader.append(batch);
        flush(&mut leader.log);
        self.epochs.extend(records.iter().map(|_| self.epoch));
        records
    }

    fn clean_one_step(&mut self, number: usize) {
        let cleaned = self.replicas.iter().map(|replica| replica.log.view().cleaned_offset()).min().unwrap();
        self.removal_offset = self.removal_offset.max(cleaned);
        let replica = &mut self.replicas[number];
        (replica.input.now, replica.input.removal_offset) = (self.now, self.removal_offset);
        replica.memory_bytes = [100, 300, 10_000][self.random.below(3)];
        if let Some(job) = self.jobs[number].take().or_else(|| replica.log.cleaning_job(&replica.input).unwrap())
            && let Progress::More(job) = replica.log.install_cleaned(replica.run(job).unwrap()).unwrap()
        {
            self.jobs[number] = Some(job);
        }
    }

    /// A power cut in the middle of cleaning. Sometimes all derived files are lost as well.
    fn crash(&mut self, number: usize) {
        self.jobs[number] = None;
        let replica = &mut self.replicas[number];
        replica.disk.power_off_after(self.random.below(50) as u64);
        let _ = replica.clean();
        *replica = Replica::open(replica.disk.crash(&mut |_| [Survival::Lost, Survival::Kept][self.random.below(2)]));
        if self.random.below(3) == 0 {
            let derived = ["index", ".snapshot", "-checkpoint"].map(|suffix| replica.files(suffix)).concat();
            derived.iter().for_each(|path| replica.disk.remove_file(path).unwrap());
            *replica = Replica::open(replica.disk.fork());
        }
    }

    fn check(&self, number: usize) {
        let (replica, leader) = (&self.replicas[number], &self.replicas[0].log);
        let (records, view) = (replica.committed(), replica.log.view());
        replica.scrub();
        for record in &records {
            assert_eq!(self.committed.get(&record.offset), Some(record));
        }
        for (offset, epoch) in (0..view.log_end_offset().0).zip(&self.epochs) {
            assert_eq!(view.epoch_for(Offset(offset)), Some(*epoch));
        }
        let (stable, time) = (view.last_stable_offset(), Timestamp(self.now.0 - 500));
        if let Some(first) = records.iter().find(|record| record.timestamp >= time) {
            // An aborted record may come before it.
            assert!(view.offset_for_timestamp(time, stable).unwrap().unwrap().offset <= first.offset);
        }
        if view.log_end_offset() == leader.log_end_offset() {
            let first_open = self.open.iter().flatten().map(|record| record.offset).min();
            assert_eq!(stable, first_open.unwrap_or(Offset(self.epochs.len() as i64)));
            assert_eq!(table(records), table(self.committed.range(..stable).map(|(_, record)| record.clone())));
        }
    }

    /// In the end only the live records are left, and the last marker of each producer.
    fn finish(&mut self) {
        (0..2).for_each(|producer| self.end_transaction(producer));
        self.jobs = Default::default();
        let leader = self.replicas[0].log.view();
        for number in (0..3).rev() {
            let replica = &mut self.replicas[number];
            while replica.fetch(&leader, 900) {}
            replica.roll();
            for later in [0, 100] {
                (replica.input.now, replica.input.removal_offset) = (Timestamp(self.now.0 + later), Offset::MAX);
                replica.clean().unwrap();
            }
            assert_eq!(replica.committed().len(), table(self.committed.values().cloned()).len());
            assert_eq!(replica.headers().iter().filter(|header| header.is_transactional()).count(), 2);
            self.check(number);
        }
    }
}
