//! Compares the partitions of many topics at the same time, so that they share their requests.

use futures_util::future::join_all;
use thalweg_admin::failure::Failure;
use thalweg_model::Offset;
use thalweg_wire::records::Record;

use super::files::{Folder, RecordFile};
use super::history::{Fork, Log, Verdict, set_aside_all};
use super::logs::Extent;
use super::report::{GroupReport, PartitionReport, TopicReport};
use super::steps::Failback;
use super::survey::{GroupOffsets, Subject};

/// A topic whose offsets are known.
struct Compared<'a> {
    /// Of its report.
    index: usize,
    subject: &'a Subject,
    folder: Option<&'a Folder>,
    ours: Extent,
    /// `None` if the source has deleted it.
    theirs: Option<Extent>,
}

impl Failback {
    /// A report for each subject. Writes the records that the source lacks to the subject's entry of `folders`, if there is one.
    /// A failure becomes the topic's refusal.
    pub(super) async fn compare(
        &self,
        subjects: &[Subject],
        groups: &GroupOffsets,
        folders: &[Folder],
    ) -> Vec<TopicReport> {
        let ours = Vec::from_iter(subjects.iter().map(|subject| &subject.local));
        let theirs = Vec::from_iter(subjects.iter().filter_map(|subject| subject.source.as_ref()));
        let (ours, mut theirs) = (self.local.extents(&ours).await, self.source.extents(&theirs).await.into_iter());
        let (mut reports, mut topics) = (Vec::new(), Vec::new());
        for (index, (subject, ours)) in subjects.iter().zip(ours).enumerate() {
            let (name, settings) = (subject.local.name.clone(), subject.configs.differences.clone());
            let mut report = TopicReport { name, settings, is_deleted: subject.source.is_none(), ..Default::default() };
            match (ours, subject.source.as_ref().and_then(|_| theirs.next()).transpose()) {
                (Ok(ours), Ok(theirs)) => {
                    topics.push(Compared { index, subject, folder: folders.get(index), ours, theirs })
                }
                (Err(failure), _) | (_, Err(failure)) => report.refuse(&failure),
            }
            reports.push(report);
        }

        let mut partitions = Vec::new();
        for topic in &topics {
            partitions.extend((0..topic.ours.topic.partition_count()).map(|partition| (topic, partition)));
        }
        for some in partitions.chunks(PARTITIONS_AT_ONCE) {
            let (mut indexes, mut comparisons) = (Vec::new(), Vec::new());
            for &(topic, partition) in some {
                if reports[topic.index].refusal.is_none() {
                    indexes.push(topic.index);
                    comparisons.push(self.compare_partition(topic, partition, groups));
                }
            }
            let results = join_all(comparisons).await;
            for (index, result) in indexes.into_iter().zip(results) {
                match result {
                    Ok(partition) => reports[index].partitions.push(partition),
                    Err(failure) => reports[index].refuse(&failure),
                }
            }
        }

        for (report, folder) in reports.iter_mut().zip(folders).filter(|(report, _)| report.refusal.is_none()) {
            if let Err(failure) = folder.store_report(report) {
                report.refuse(&failure);
            }
        }
        reports
    }

    async fn compare_partition(
        &self,
        topic: &Compared<'_>,
        partition: i32,
        groups: &GroupOffsets,
    ) -> Result<PartitionReport, Failure> {
        let (subject, folder) = (topic.subject, topic.folder);
        let mut local = self.local.log(&topic.ours, partition)?;
        let promoted_at =
            subject.promoted.as_ref().and_then(|topic| topic.cleared_ends.get(&partition)).copied().map(Offset);
        let [mut lost, mut unverified] = [(); 2].map(|()| RecordFile::new(folder, &subject.local.name, partition));
        let mut take = |verdict: Verdict, record: &Record| match verdict {
            Verdict::Lost => lost.push(record),
            Verdict::Unverified => unverified.push(record),
        };
        let (common_end, kept_end) = if let Some(theirs) = &topic.theirs {
            let mut source = self.source.log(theirs, partition)?;
            let fork = Fork::find(&mut local, &mut source, subject.is_compacted, promoted_at).await?;
            fork.set_aside(&mut local, &mut source, &mut take).await?;
            (fork.common_end, fork.kept_end)
        } else {
            // A partition without an end was added here after the promotion, so none of its records was copied.
            let has_ends = subject.promoted.as_ref().is_some_and(|topic| !topic.cleared_ends.is_empty());
            let promoted_at = promoted_at.or(has_ends.then_some(Offset::ZERO));
            set_aside_all(&mut local, promoted_at, &mut take).await?;
            (promoted_at.unwrap_or(Offset::ZERO).min(local.offsets().end), Offset::ZERO)
        };

        let (set_aside_count, file) = lost.finish("lost")?;
        let (unverified_count, unverified_file) = unverified.finish("unverified")?;
        let groups = groups.get(&subject.local.name).and_then(|topic| topic.get(&partition)).into_iter().flatten();
        let groups =
            groups.filter_map(|(group, offset)| Some(GroupReport { group: group.clone(), offset: (*offset)? }));
        Ok(PartitionReport {
            partition,
            end_offset: local.offsets().end.0,
            common_end_offset: common_end.0,
            kept_end_offset: kept_end.0,
            set_aside_count,
            file,
            unverified_count,
            unverified_file,
            groups: groups.collect(),
        })
    }
}

/// Each holds a fetch from both clusters in memory, and up to two open files.
const PARTITIONS_AT_ONCE: usize = 100;
