//! Evidence, surveys, copies and sweeps on a folder that loses objects.

use std::cell::Cell;
use std::ops::Range;

use thalweg_bucket::folder::{Folder, Objects};
use thalweg_bucket::survey::{self, LocalLog, Survey};
use thalweg_bucket::{copies, sweep};
use thalweg_proto::v1::ObjectEntry;

use super::*;

const ALL: Range<Offset> = Offset::ZERO..Offset::MAX;

impl Leader {
    fn objects(&self) -> Folder {
        Folder::new(self.bucket.clone(), folder())
    }

    async fn survey(&self) -> Survey {
        Survey::take(&self.objects(), &self.head, LeaderEpoch::NONE).await.unwrap()
    }

    async fn has(&self, offsets: Range<i64>) -> bool {
        survey::evidence(&self.objects(), &self.head, Offset(offsets.start)..Offset(offsets.end))
            .await
            .unwrap()
            .is_some()
    }

    async fn copy_from(&self, disk: Range<i64>) {
        let log = LocalLog {
            offsets: Offset(disk.start)..Offset(disk.end),
            committed_end: Offset::ZERO,
            epoch_for: |_| Some(LeaderEpoch(0)),
        };
        for run in self.survey().await.to_copy(&log, ALL) {
            let mut data = ObjectData::new(run.start);
            (run.start.0..run.end.0)
                .step_by(2)
                .for_each(|base| data.push(batch(base, 0, base, 1), false, |_| None).unwrap());
            let object = copies::seal(&self.head, data, ObjectFooter::default(), 0, NOW);
            self.bucket.put(&folder().key(object.entry.id.unwrap()), object.buffers).await.unwrap();
        }
    }

    async fn mend(&mut self) {
        let mut attempt = Attempt::mend(&self.head, &self.survey().await, self.id);
        self.write(&mut attempt, false, false).await;
        self.head = attempt.into_proposal().head.unwrap();
        assert!(!self.survey().await.needs_mending());
    }

    async fn sweep(&self) -> bool {
        let plan = sweep::plan(&self.objects(), self.head.newest, None).await.unwrap();
        self.delete(&plan.garbage).await;
        plan.has_holes || plan.footer.is_err()
    }
}

/// Method: every set of five objects is lost, with every extent of a disk. A sweep follows each step.
#[tokio::test]
async fn whatever_an_object_or_a_disk_still_has_becomes_readable() {
    let disks = (0..5).flat_map(|start| (start..=5).map(move |end| 2 * start..2 * end));
    for (disk, mask) in disks.flat_map(|disk| (1..32).map(move |mask| (disk.clone(), mask))) {
        let mut leader = Leader::new();
        let ids = [leader.commit(2).await, leader.commit(1).await, leader.commit(2).await].concat();
        let (before, is_lost) = (leader.survey().await, |index: usize| mask >> index & 1 == 1);
        leader.delete(&Vec::from_iter((0..5).filter(|index| is_lost(*index)).map(|index| ids[index]))).await;
        assert!(leader.sweep().await && !leader.has(0..10).await);
        leader.mend().await;
        leader.copy_from(disk.clone()).await;
        leader.commit(1).await;
        leader.sweep().await;
        leader.mend().await;
        let has_holes = leader.sweep().await;
        for (index, base) in (0..10).step_by(2).enumerate() {
            let expected = !is_lost(index) || disk.contains(&base);
            assert_eq!(leader.has(base..base + 2).await, expected, "offset {base}, disk {disk:?}, lost {mask:b}");
        }
        for entry in leader.survey().await.entries().iter().filter(|entry| !has_holes && entry.base_offset < 10) {
            assert_eq!(entry.bytes_before, before.entries()[entry.base_offset as usize / 2].bytes_before);
        }
        assert_eq!(leader.discovered().await, leader.head);

        leader.head.log_start_offset = 10;
        leader.commit(0).await;
        assert!(!leader.sweep().await);
        assert_eq!(leader.listed().await.len(), 2);
    }
}

#[tokio::test]
async fn a_lost_page_hides_no_other_object_and_can_be_put_back() {
    let mut leader = Leader::new();
    let ids = leader.commit(3 * PAGE_ENTRIES + 2).await;
    let (lost, end) = (&ids[2 * PAGE_ENTRIES - 2..2 * PAGE_ENTRIES], 4 * PAGE_ENTRIES as i64);
    let mut saved = Vec::new();
    for key in lost.iter().map(|id| folder().key(*id)) {
        saved.push((leader.bucket.get(&key).await.unwrap(), key));
    }
    leader.delete(lost).await;
    assert!(leader.sweep().await);
    leader.mend().await;
    leader.commit(2).await;
    assert_eq!(leader.survey().await.holes(ALL), vec![Offset(end - 4)..Offset(end); 1]);
    assert!(leader.has(0..end - 4).await && leader.has(end..leader.head.end_offset).await);
    for (bytes, key) in saved {
        leader.bucket.put(&key, vec![bytes]).await.unwrap();
    }
    leader.sweep().await;
    leader.mend().await;
    assert!(!leader.sweep().await && leader.has(0..leader.head.end_offset).await);
}

#[tokio::test]
async fn an_object_of_another_size_is_no_evidence() {
    let mut leader = Leader::new();
    let key = folder().key(leader.commit(3).await[0]);
    leader.bucket.put(&key, vec![leader.bucket.get(&key).await.unwrap().slice(1..)]).await.unwrap();
    assert_eq!((leader.has(0..2).await, leader.has(2..6).await), (false, true));
}

/// An unclean election gave the offsets from 2 on to records of epoch 2.
#[tokio::test]
async fn the_records_of_a_deposed_leader_fill_no_hole() {
    let mut leader = Leader::new();
    leader.commit(1).await;
    let mut failed = leader.append().await;
    leader.write(&mut failed, true, false).await;
    leader.id.leader_epoch = 2;
    let ids = leader.commit(3).await;
    leader.delete(&ids).await;
    let survey = Survey::take(&leader.objects(), &leader.head, LeaderEpoch(2)).await.unwrap();
    assert_eq!(survey.held_end(ALL), Offset(2));
    let copied = [0, 2].map(|epoch| {
        let epoch_for = |offset: Offset| Some(LeaderEpoch(if offset.0 < 2 { 0 } else { epoch }));
        survey.to_copy(&LocalLog { offsets: Offset(0)..Offset(6), committed_end: Offset::ZERO, epoch_for }, ALL).pop()
    });
    assert_eq!(copied, [None, Some(Offset(2)..Offset(6))]);
}

/// Counts requests as a store that lists 100 keys in one.
struct Metered(Folder, Cell<usize>);

impl Objects for Metered {
    async fn list(
        &self,
        from: Option<ObjectId>,
        through: Option<ObjectId>,
    ) -> Result<Vec<(ObjectId, u64)>, BucketError> {
        self.0.list(from, through).await.inspect(|listed| self.1.update(|count| count + 1 + listed.len() / 100))
    }

    async fn footer(&self, entry: &ObjectEntry) -> Result<ObjectFooter, BucketError> {
        self.1.update(|count| count + 1);
        self.0.footer(entry).await
    }

    async fn unlisted_footer(&self, id: ObjectId, bytes: u64) -> Result<ObjectFooter, BucketError> {
        self.1.update(|count| count + 2);
        self.0.unlisted_footer(id, bytes).await
    }
}

/// Method: in each of 50 rounds, six objects are written and six expire.
#[tokio::test]
async fn sweeps_and_evidence_cost_the_same_at_any_length_of_history() {
    let mut costs = Vec::new();
    for page_count in [2, 8] {
        let mut leader = Leader::new();
        let mut ids = leader.commit(page_count * PAGE_ENTRIES).await;
        let mut trail = sweep::plan(&leader.objects(), leader.head.newest, None).await.unwrap().trail;
        let metered = Metered(leader.objects(), Cell::new(0));
        for _ in 0..50 {
            leader.head.log_start_offset += 12;
            leader.commit(0).await;
            ids.extend(leader.commit(6).await);
            ids.drain(..6);
            let plan = sweep::plan(&metered, leader.head.newest, trail).await.unwrap();
            leader.delete(&plan.garbage).await;
            trail = plan.trail;
        }
        assert_eq!(leader.listed().await, ids);
        let sweeps = metered.1.take();
        assert!(survey::evidence(&metered, &leader.head, Offset(600)..Offset(664)).await.unwrap().is_some());
        costs.push((sweeps, metered.1.take()));
    }
    assert!(costs[0] == costs[1] && costs[0].0 < 130 && costs[0].1 == 3, "{costs:?}");
}
