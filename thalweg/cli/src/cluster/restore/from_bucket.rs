//! `thalweg cluster restore --from URL`.

use thalweg_admin::failure::Failure;
use thalweg_admin::restore::report::{Partition, Report, Topic};
use thalweg_admin::restore::{Survey, failed, rewind, survey};
use thalweg_broker::config::Properties;
use thalweg_bucket::{Bucket, owner};
use thalweg_common::format::{bytes, grouped, list};
use thalweg_common::time;
use thalweg_coordinator::shell::restore::bucket::Restoration;
use thalweg_model::Timestamp;
use thalweg_node::recovery::restored_id;
use thalweg_proto::v1::{BucketOwner, BucketRecord};

use super::{Restore, check_cluster, effects};
use crate::shared::output::{Format, Table, note, print_report};
use crate::shared::stopped_node::StoppedNode;

struct Prepared {
    survey: Survey,
    restoration: Restoration,
    report: Report,
}

impl Restore {
    pub(super) async fn run_from(&self, url: &str) -> Result<(), Failure> {
        let bucket = Bucket::open(url).map_err(|cause| Failure::usage(cause.to_string()).at("--from"))?;
        let config = self.target.config()?;
        let own = config.parsed_properties().map_err(|cause| Failure::usage(format!("{cause:#}")))?;
        let node = StoppedNode::open(config)?;
        if node.broker.is_some() {
            return Err(Failure::failed(
                "this node has logs, and a restore from the bucket is for empty disks; move its data aside. To keep the \
                 brokers' records, run `thalweg coordinator recover`, or restore the newest file in the bucket's folder metadata",
            ));
        }
        let mut prepared = self.prepare(&bucket, url, &own).await?;
        check_cluster(&node, &prepared.survey.backup)?;
        self.target.check_others(&node, &prepared.survey.backup).await?;
        self.show(&prepared)?;
        self.explain(&prepared.report);
        self.target.confirm.ask()?;

        let recovery_index = prepared.restoration.recovery_index(prepared.survey.owner.recovery_index, time::now())?;
        let mut record = BucketRecord { owner: 0, recovery_index, is_read_only: self.read_only };
        if !self.read_only {
            let claimant = BucketOwner { cluster_id: prepared.report.cluster_id.clone(), recovery_index };
            record.owner = owner::claim(&bucket, &claimant).await.map_err(failed)?;
            note("The bucket is claimed. If this command fails now, run it again.");
            // The earlier owner could delete objects until the claim (REPLICATION S9).
            let after = self.prepare(&bucket, url, &own).await?;
            if after.report != prepared.report || after.survey.warnings != prepared.survey.warnings {
                note("\nThe bucket has changed since the first listing. This is restored:");
                self.show(&after)?;
            }
            owner::confirm(&bucket, record.owner, &claimant).await.map_err(failed)?;
            prepared = after;
        }
        restored_id::write(node.data_dir(), prepared.restoration.spare_broker_id())?;
        node.replace(|store, own| prepared.restoration.write(store, own, record, time::now()))
    }

    /// `own` are this node's properties.
    async fn prepare(&self, bucket: &Bucket, url: &str, own: &Properties) -> Result<Prepared, Failure> {
        let mut survey = survey(bucket, url).await?;
        survey.find_holes(bucket, self.verify).await?;
        survey.contents.node_defaults.retain(|key, _| !own.text(key).is_some_and(|(_, is_given)| is_given));
        let mut restoration = Restoration::new(&survey.backup, &survey.contents, self.broker_count.map(usize::from))?;
        if let Some(group) = self.keep_offsets.iter().find(|group| survey.backup.state().offsets_of(group).is_none()) {
            return Err(Failure::not_found(format!("the backup has no offsets of group {group}")).at("--keep-offsets"));
        }
        let whole = rewind(bucket, &survey, &mut restoration, &self.keep_offsets).await?;
        let report = Report::new(&survey, &restoration.merged, &whole);
        Ok(Prepared { survey, restoration, report })
    }

    fn show(&self, Prepared { survey, report, .. }: &Prepared) -> Result<(), Failure> {
        match self.format.unwrap_or(Format::Table) {
            Format::Table => by_topic(report).print().and_then(|()| effects::print_tables(report, false))?,
            Format::Wide => by_partition(report).print().and_then(|()| effects::print_tables(report, true))?,
            format => print_report(format, &report)?,
        }
        let (cluster, time) = (&report.cluster_id, moment(report.backup_time_ms));
        note(&format!("\nCluster {cluster} loses:"));
        note("  - all records that are not in the bucket; their offsets are used again");
        note(&format!(
            "  - committed offsets and progress of share groups after {time}; newer groups use auto.offset.reset"
        ));
        note(
            "  - later changes of users, ACLs, quotas, revocations and configuration; topics that were deleted later return",
        );
        note("  - join tokens, cordons, drains and a rebalance plan");
        note("  - later schemas, so their records cannot be decoded; new schema ids skip ahead by at least a million");
        effects::explain(report);
        for topic in &report.displaced_topics {
            note(&format!("An earlier topic {} is not restored; its objects stay in {}.", topic.name, topic.folder));
        }
        for (key, value) in &report.added_defaults {
            note(&format!(
                "The old brokers' own configuration had {key}={value}; it is now set for the whole cluster."
            ));
        }
        survey.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
        Ok(())
    }

    fn explain(&self, report: &Report) {
        let (count, ids) = (report.brokers.len(), list(&report.brokers));
        note(&format!(
            "\nBrokers to start on empty disks: {count}, with the ids {ids} or with new ones. For fewer, give --broker-count."
        ));
        note(match self.read_only {
            true => "The restored cluster only reads the bucket, and refuses producers on tiered topics.",
            false => {
                "The restored cluster TAKES OVER THE BUCKET: if the old one still runs, it uploads nothing more. For a drill, \
                 give --read-only."
            }
        });
    }
}

fn by_topic(report: &Report) -> Table {
    let mut table = Table::new(&["TOPIC", "PARTITIONS", "OFFSETS", "SIZE", "LOST AFTER", "NOTE"]);
    for topic in &report.topics {
        let sum = |value: fn(&Partition) -> u64| topic.partitions.iter().map(value).fold(0, u64::saturating_add);
        let oldest =
            topic.partitions.iter().filter(|one| one.has_records()).filter_map(|one| one.newest_record_ms).min();
        table.row(vec![
            topic.name.clone(),
            topic.partitions.len().to_string(),
            grouped(sum(Partition::offset_count)),
            bytes(sum(|one| one.bytes)),
            moment(oldest),
            remarks(topic),
        ]);
    }
    table
}

fn by_partition(report: &Report) -> Table {
    let mut table = Table::new(&["TOPIC", "PARTITION", "START", "END", "SIZE", "LOST AFTER"]);
    for topic in &report.topics {
        for one in &topic.partitions {
            table.row(vec![
                topic.name.clone(),
                one.partition.to_string(),
                one.start_offset.to_string(),
                one.end_offset.to_string(),
                bytes(one.bytes),
                moment(one.newest_record_ms),
            ]);
        }
    }
    table
}

fn remarks(topic: &Topic) -> String {
    let empty = match topic.partitions.iter().filter(|one| !one.has_records()).count() {
        0 => None,
        count if count == topic.partitions.len() => Some("ALL RECORDS ARE LOST, if it had any".to_owned()),
        count => Some(format!("no records in {count} of {} partitions", topic.partitions.len())),
    };
    let newer = topic.newer_than_backup.then(|| "newer than the backup".to_owned());
    let holes =
        topic.partitions.iter().any(|one| !one.missing.is_empty()).then(|| "OBJECTS ARE MISSING OR CORRUPT".to_owned());
    Vec::from_iter(empty.into_iter().chain(holes).chain(newer)).join("; ")
}

pub(super) fn moment(ms: Option<i64>) -> String {
    ms.map_or_else(|| "-".to_owned(), |ms| time::format(Timestamp(ms)))
}
