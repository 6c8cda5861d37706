//! The bug zoo: rules that can be switched off, and what detects each loss. tests/tidy checks that no switch is missing.

use self::Detector::{Script, SecondRule, Seed};
use crate::run::Scenario::{
    self, Assignment, Clocks, Compaction, Handover, Links, Liveness, Outage, Pauses, Producers, Rejoin, Replication,
    Retention, Schemas, Shares, Starts, Streams, Tiering, Transactions, Undeletion,
};
use crate::scripts::{cleaner, cluster, handover, journal, moves, producers, registry, replica};

/// One or two deleted rules.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    /// Switches as the code names them, at the place where the rule stands.
    pub switches: &'static [&'static str],
    /// What is not so any more.
    pub deletes: &'static str,
    pub detector: Detector,
    /// A seed counts only if it breaks one of these invariants. Empty: any violation counts.
    pub invariants: &'static [u8],
}

/// What is expected to fail with a mutant.
#[derive(Clone, Copy, Debug)]
pub enum Detector {
    /// Some seed of this scenario.
    Seed(Scenario),
    /// A directed test, which panics.
    Script(fn()),
    /// Nothing, because the rule with this switch has the same effect. The zoo must also have the pair of both.
    SecondRule(Scenario, &'static str),
}

impl Mutant {
    pub fn name(&self) -> String {
        self.switches.join("+")
    }

    /// `None` for a mutant with a script.
    pub fn scenario(&self) -> Option<Scenario> {
        match self.detector {
            Seed(scenario) | SecondRule(scenario, _) => Some(scenario),
            Script(_) => None,
        }
    }

    const fn breaks(self, invariants: &'static [u8]) -> Mutant {
        Mutant { invariants, ..self }
    }
}

/// Finds a mutant by its name.
pub fn find(name: &str) -> Option<&'static Mutant> {
    ZOO.iter().find(|mutant| mutant.name() == name)
}

const fn one(switches: &'static [&'static str], deletes: &'static str, detector: Detector) -> Mutant {
    Mutant { switches, deletes, detector, invariants: &[] }
}

/// Every mutant.
pub const ZOO: &[Mutant] = &[
    one(&["maximal-isr"], "proposed members count for the watermark (L7)", Seed(Replication)).breaks(&[2, 3]),
    one(
        &["epoch-start-at-join"],
        "a new ISR member has all from before the epoch (L6)",
        Script(replica::follower_joins_only_from_the_epoch_start),
    ),
    one(&["watermark-at-join"], "a new ISR member has all that is committed (L6)", Seed(Replication)).breaks(&[2]),
    one(&["epoch-start-at-join", "watermark-at-join"], "both of the above", Seed(Replication)),
    one(&["strict-min-isr"], "the watermark stands still below min ISR (L4)", Seed(Replication)).breaks(&[2, 9]),
    one(&["truncation-by-epoch"], "a follower cuts where its epoch ends (L3, F2)", Seed(Replication)).breaks(&[1, 2]),
    one(&["partition-epoch-cas"], "a proposal is for the current partition epoch (3.4)", Seed(Replication))
        .breaks(&[2, 3]),
    one(
        &["leader-epoch-in-proposal"],
        "a proposal is from the current leader epoch (3.4)",
        Script(registry::proposal_of_an_earlier_leader_epoch_is_refused),
    ),
    one(&["partition-epoch-cas", "leader-epoch-in-proposal"], "both of the above", Seed(Replication)),
    one(
        &["broker-epoch-at-join"],
        "a new ISR member has the broker epoch that fetched (L6, KIP-903)",
        Script(registry::broker_that_registered_again_does_not_join),
    ),
    one(&["fenced-at-join"], "a new ISR member is not fenced (3.4)", Script(registry::fenced_broker_does_not_join)),
    one(
        &["identical-retry"],
        "a repeated proposal is the same proposal (L7)",
        Script(replica::retried_proposal_keeps_its_broker_epochs),
    ),
    one(&["partition-epoch-on-refusal"], "a refusal uses the proposal up (3.4)", Seed(Replication)).breaks(&[2, 3]),
    one(&["wiped-check"], "an empty disk is noticed (B2)", Seed(Replication)).breaks(&[11]),
    one(&["incarnations-per-storage"], "a replaced disk counts incarnations anew (B2)", Seed(Replication))
        .breaks(&[21]),
    one(
        &["replacement-is-aware"],
        "a new disk knows the registration that it replaces (B2)",
        Script(registry::late_registration_of_a_replaced_disk_is_refused),
    ),
    one(&["lossy-check"], "a power cut is noticed (B2)", Seed(Replication)).breaks(&[11]),
    one(&["doubtful-excluded"], "a replica that may have lost records is not elected (B3)", Seed(Replication))
        .breaks(&[11]),
    one(
        &["synced-since-change"],
        "a topic that became flushed relies only on brokers that have synced it since (B3)",
        Seed(Replication),
    )
    .breaks(&[2]),
    one(&["synced-before-said"], "a broker syncs before it reports a sync (B3)", Seed(Replication)).breaks(&[2]),
    one(&["incarnation-order"], "incarnations of a broker register in order (B2)", Seed(Replication)).breaks(&[6]),
    one(&["elect-the-unfenced"], "a leader is not fenced (3.4)", Seed(Replication)).breaks(&[7, 10]),
    one(&["elect-the-eligible"], "a leader comes from ISR or ELR (3.4)", Seed(Replication)).breaks(&[2, 4]),
    one(&["elr-kept"], "a replica that leaves below min ISR enters the ELR (3.4)", Seed(Replication)).breaks(&[21]),
    one(&["flush-gate"], "only what is synced counts (3.1, F4)", Seed(Replication)).breaks(&[2, 12]),
    one(
        &["journal-commit"],
        "a flush ends only after its frame is synced (J1)",
        Script(journal::flushed_record_survives_a_power_cut),
    ),
    one(
        &["flush-generation"],
        "a flush from before a truncation does not count (G1)",
        Script(journal::commit_from_before_a_truncation_flushes_nothing),
    ),
    one(
        &["journal-marker-removal"],
        "a truncation cancels the segment's journal entries (J2)",
        Script(journal::replay_does_not_restore_a_truncated_record),
    ),
    one(
        &["move-recopies"],
        "a move copies truncated and compacted segments again (M1)",
        Script(moves::copy_follows_every_change_of_its_log),
    ),
    one(
        &["move-marker"],
        "a copy counts only once its source is seen without the log (M3)",
        Script(moves::interrupted_switch_leaves_one_whole_log),
    ),
    one(&["recovery-sync"], "what recovery keeps is synced (G5)", Seed(Replication)).breaks(&[2]),
    one(
        &["recovered-on-disk"],
        "after an accepted loss a leader has on disk what it shows (3.8)",
        Script(cluster::unclean_leader_syncs_before_it_serves),
    ),
    one(&["write-anew"], "after a failed sync the tail is written anew (B2)", Seed(Replication)).breaks(&[2]),
    one(&["watermark-before-truncation"], "a diverging answer's watermark is ignored (F2)", Seed(Replication)),
    one(
        &["leader-epoch-on-fetch"],
        "a fetch is for the leader's epoch (L3)",
        Script(replica::fetch_of_an_earlier_leader_epoch_is_refused),
    ),
    one(
        &["stale-broker-epoch-fetch"],
        "a fetch from an earlier broker epoch is refused (L3)",
        Script(replica::fetch_of_an_earlier_broker_epoch_is_refused),
    ),
    one(&["fetch-matches"], "only the standing fetch is answered (F1)", Seed(Replication)).breaks(&[2, 7, 15]),
    one(&["leader-epoch-on-fetch", "fetch-matches"], "both of the above", Seed(Replication)),
    one(
        &["unproven-below-start"],
        "what nobody can vouch for below the leader's start is given up (F5)",
        Script(replica::uncommitted_log_below_the_leaders_start_is_dropped),
    ),
    one(
        &["place-of-deleted"],
        "an emptied log keeps its place above deleted records (F2)",
        Script(replica::log_truncated_to_its_start_stays_there),
    ),
    one(
        &["place-of-candidates"],
        "only an electable replica keeps the place of an emptied log (L3)",
        Script(replica::empty_log_keeps_its_place_only_if_electable),
    ),
    one(
        &["epoch-start-record"],
        "a leader writes down where its epoch begins (L1)",
        SecondRule(Replication, "epoch-at-append"),
    ),
    one(
        &["epoch-at-append"],
        "a leader's first batch writes down where its epoch begins",
        SecondRule(Replication, "epoch-start-record"),
    ),
    one(&["epoch-start-record", "epoch-at-append"], "both of the above", Seed(Replication)),
    one(
        &["newer-registrations-only"],
        "an older registration changes nothing (3.4, 6)",
        Script(replica::late_registration_changes_nothing),
    ),
    one(
        &["one-image-at-once"],
        "min.insync.replicas is taken together with the ISR of its time (3.4)",
        Seed(Replication),
    ),
    one(&["own-registration-first"], "a broker takes no registration older than its own (3.3)", Seed(Replication))
        .breaks(&[2, 4]),
    one(&["move-awaits-all"], "a move ends when all added replicas are in sync (3.4)", Seed(Replication)).breaks(&[10]),
    one(&["move-keeps-min-isr"], "a move ends with min ISR among the remaining replicas (3.4)", Seed(Replication))
        .breaks(&[10]),
    one(
        &["cancel-keeps-min-isr"],
        "a move is called off with min ISR among the remaining replicas (3.4)",
        Script(registry::move_is_not_cancelled_below_min_isr),
    ),
    one(&["topic-id-on-disk"], "a log belongs to one topic id (KIP-516)", Seed(Replication)).breaks(&[1, 2]),
    one(&["fresh-evidence"], "a follower is in the ISR only while it fetches (L5, L6)", Seed(Liveness)),
    one(
        &["epoch-start-at-join", "fresh-evidence"],
        "the same, and a new ISR member has all from before the epoch (L6)",
        Seed(Replication),
    )
    .breaks(&[2]),
    one(&["rejoin-wait"], "the high watermark waits for a late follower (D6)", Seed(Rejoin)).breaks(&[58]),
    one(&["cut-off-leader"], "a leader that its followers cannot reach is replaced (3.4)", Seed(Liveness)),
    one(&["stuck-disk"], "a broker with a stuck disk lets others lead", Seed(Liveness)),
    one(&["voters-by-rack"], "voters are spread over the racks", Seed(Liveness)),
    one(&["replicas-by-rack"], "replicas are spread over racks of any size", Seed(Liveness)),
    one(
        &["removal-awaits-replicas"],
        "tombstones and markers stay while a replica is out of sync (C1)",
        Seed(Compaction),
    )
    .breaks(&[23]),
    one(
        &["late-replica-copies"],
        "a follower below the leader's removed offset copies the log again (C3)",
        Seed(Compaction),
    )
    .breaks(&[22]),
    one(
        &["removal-awaits-replicas", "late-replica-copies"],
        "both of the above, which leaves Kafka's rule",
        Seed(Compaction),
    )
    .breaks(&[22]),
    one(&["removal-version"], "a copy restarts after a removal at its source (C3)", Seed(Compaction)).breaks(&[22]),
    one(&["copy-source"], "a copy restarts under another leader (C3)", Seed(Compaction)).breaks(&[22]),
    one(&["removal-inherited"], "a copy inherits its source's removed offset (C2)", Seed(Compaction)).breaks(&[22]),
    one(&["copy-after-unclean"], "compacted followers are rebuilt after an unclean election (C5)", Seed(Compaction))
        .breaks(&[22]),
    one(&["clean_maps_aborted"], "an aborted record supersedes nothing (C4)", Seed(Compaction)).breaks(&[22]),
    one(&["clean_keeps_aborted"], "the cleaner removes aborted records (C4)", Seed(Compaction)).breaks(&[22]),
    one(&["clean_drops_epoch_boundary"], "the first and last batch of a leader epoch stay (C4)", Seed(Compaction))
        .breaks(&[22]),
    one(
        &["clean_ignores_replicas"],
        "the cleaner removes no tombstone or marker that a replica may need (C1)",
        Script(cleaner::expired_tombstone_stays_while_a_replica_may_need_it),
    ),
    one(&["read-index"], "a coordinator confirms its lead before it answers (R6)", Seed(Replication)),
    one(
        &["generation-follows"],
        "generations follow each other (Q3)",
        Script(registry::generation_is_neither_repeated_nor_skipped),
    ),
    one(
        &["commit-generation", "session-generation"],
        "a committing member is in the group's generation (Q1)",
        Seed(Replication),
    )
    .breaks(&[18]),
    one(
        &["commit-generation"],
        "the same, in the registries alone",
        Script(registry::commit_of_an_earlier_generation_is_refused),
    ),
    one(&["assign-awaits-release"], "a member gets a partition only when no other owns it (Q5)", Seed(Assignment)),
    one(
        &["assign-still-reported"],
        "a revoked partition stays owned while its member reports it (Q5)",
        Seed(Assignment),
    ),
    one(&["assign-needs-report"], "a heartbeat without partitions releases none (Q5)", Seed(Assignment)),
    one(
        &["assign-restore-revoking"],
        "a new leader knows the partitions that are being revoked (Q5)",
        Seed(Assignment),
    ),
    one(&["assign-instance"], "a running static member is not replaced (Q5)", Seed(Assignment)),
    one(
        &["assign-adopts-claims"],
        "a conversion keeps the partitions that cooperative members report (Q5)",
        Seed(Assignment),
    ),
    one(&["assign-frees-on-leave"], "a removed member's partitions are free (Q5)", Seed(Assignment)),
    one(&["assign-topic-changes"], "new partitions are assigned", Seed(Assignment)),
    one(
        &["assign-deleted-topic"],
        "a member is asked for its report after an assigned topic is deleted",
        Seed(Assignment),
    ),
    one(&["assign-stored-first"], "a response waits until its state is stored (Q6)", Seed(Assignment)),
    one(&["assign-version"], "a change applies only to the version that it was made from (Q6)", Seed(Assignment)),
    one(&["assign-new-version"], "a new leader stores a version before its first response (Q6)", Seed(Assignment)),
    one(&["assign-commit-epoch"], "a commit needs a valid member epoch (Q7)", Seed(Assignment)),
    one(
        &["assign-partition-epoch"],
        "an earlier epoch commits only partitions owned since then (Q7)",
        Seed(Assignment),
    ),
    one(&["pause-withholds"], "a paused partition is in no member's target (Q12)", Seed(Pauses)),
    one(&["pause-keeps-form"], "a paused group does not return to the classic form (Q11)", Seed(Pauses)),
    one(&["pause-seek-released"], "an operator sets only the offsets of released partitions (Q12)", Seed(Pauses)),
    one(&["pause-fence"], "only its next owner replaces an offset that was set during a pause (Q12)", Seed(Pauses)),
    one(&["streams-awaits-release"], "a task becomes active only when no other member owns it (Q8)", Seed(Streams)),
    one(&["streams-needs-report"], "a revoked task stays owned until its member reports its end (Q8)", Seed(Streams)),
    one(&["streams-restore-revoking"], "a new leader knows the tasks that are being revoked (Q8)", Seed(Streams)),
    one(&["streams-task-epoch"], "an earlier epoch commits only tasks owned since then (Q8)", Seed(Streams)),
    one(&["acks-all-waits"], "acks=all waits for the watermark (L8)", Seed(Replication)).breaks(&[12]),
    one(&["clock-trusts-wall"], "data is dated and expired by bounds, not by the wall clock (W4)", Seed(Clocks)),
    one(&["clock-dates-by-wall"], "a clock that is behind dates nothing (W4)", Seed(Clocks)),
    one(&["clock-trusts-reboot"], "the downtime of a machine needs confirmation (W1)", Seed(Clocks)),
    one(&["clock-needs-no-witness"], "clocks that changed together confirm nothing (W2)", Seed(Clocks)),
    one(&["grant-acks-all"], "under grants, acks=1 waits for the commit (B10)", Seed(Outage)).breaks(&[54]),
    one(&["grant-after-request"], "the latest offset needs grants from after the request (B10)", Seed(Outage))
        .breaks(&[54]),
    one(&["grant-full-isr"], "grants count only with every replica in the ISR (B10)", Seed(Outage)).breaks(&[54]),
    one(&["grant-for-one-isr"], "without a lease, a new ISR fails the waiting writes (B10)", Seed(Outage))
        .breaks(&[54]),
    one(&["grant-of-each-follower"], "every follower must grant (B10)", Seed(Outage)).breaks(&[54, 55]),
    one(&["grant-same-epoch"], "a follower grants only the epoch that it knows (B10)", Seed(Outage)).breaks(&[54, 55]),
    one(&["grant-from-send"], "a grant counts from the sending of its claim (B10)", Seed(Outage)).breaks(&[54, 55]),
    one(&["grant-at-least-one"], "a sole replica stops with its lease (B10)", Seed(Outage)).breaks(&[55]),
    one(&["grant-known-topic"], "a follower grants no deleted topic (B10)", Seed(Outage)).breaks(&[55]),
    one(&["grant-only-cut-off"], "a follower in contact grants nothing (B10)", Seed(Outage)).breaks(&[55]),
    one(&["grant-nobody-in-contact"], "any broker in contact voids the grants (B10)", Seed(Outage)).breaks(&[55]),
    one(&["grant-nobody-silent"], "any silent broker voids the grants (B10)", Seed(Outage)).breaks(&[55]),
    one(&["grant-expires"], "grants expire (B10)", Seed(Outage)).breaks(&[55]),
    one(&["grant-ends-at-fencing"], "a fenced broker uses no grants (B10)", Seed(Outage)).breaks(&[55]),
    one(&["grant-metadata-age"], "grants end at metadata.max.lag.ms (B10)", Seed(Outage)).breaks(&[55]),
    one(&["share-write-fenced"], "only the newest claim writes share state", Seed(Shares)),
    one(&["share-write-order"], "a late write does not replace a newer one", Seed(Shares)),
    one(&["share-confirm-durable"], "an acknowledgement is confirmed only when it is durable", Seed(Shares)),
    one(&["share-lease"], "a leader delivers only after a recent write", Seed(Shares)),
    one(&["share-takeover-delay"], "a new leader waits for the old one's lease", Seed(Shares)),
    one(&["share-holder"], "only the holder of a lock acknowledges", Seed(Shares)),
    one(&["share-lock-timeout"], "locks expire", Seed(Shares)),
    one(&["share-delivery-limit"], "attempts are limited", Seed(Shares)),
    one(&["share-store-acquired"], "acquired records are stored as unfinished", Seed(Shares)),
    one(&["share-store-dead"], "a record is unfinished until its dead letter is written", Seed(Shares)),
    one(&["share-dead-letter-durable"], "a dead letter follows a durable rejection", Seed(Shares)),
    one(&["share-delay"], "a retry waits for its delay", Seed(Shares)),
    one(&["share-store-delayed"], "delayed records are stored as unfinished", Seed(Shares)),
    one(&["share-delay-dates-by-latest"], "a release is dated by the latest possible time", Seed(Shares)),
    one(&["share-delay-ages-by-earliest"], "a new leader ages a release by the earliest possible time", Seed(Shares)),
    one(&["share-delay-bounded"], "a wrong clock at most starts a delay again", Seed(Shares)),
    one(&["schema-under-subject"], "a record's schema is under its topic's subject", Seed(Schemas)),
    one(&["schema-catches-up"], "only a current copy of the registry refuses an id", Seed(Schemas)),
    one(&["schema-unknown-is-retriable"], "a broker that cannot check an id refuses nothing", Seed(Schemas)),
    one(&["producer-keeps-order"], "no batch overtakes one that must be retried (P2)", Seed(Schemas)),
    one(&["producer-log-time"], "record timestamps expire no producer (P3)", Seed(Producers)).breaks(&[28]),
    one(&["producer-idle-since-write"], "time before a write does not count as idle (P3)", Seed(Producers))
        .breaks(&[28]),
    one(&["producer-gap"], "a gap makes earlier sequences uncertain (P2)", Seed(Producers)).breaks(&[29]),
    one(
        &["producer-placeholder"],
        "an emptied batch without a producer counts as a gap (P2)",
        Script(producers::placeholder_makes_sequences_uncertain),
    ),
    one(&["producer-marker-first"], "a marker alone tells no sequence (P2)", Seed(Producers)).breaks(&[29]),
    one(&["upload-unstable"], "uploads stop at the last stable offset (S1)", Seed(Tiering)),
    one(&["retention-through-head"], "a tiered log expires through its head (S3)", Seed(Tiering)),
    one(&["expire-behind-kept-object"], "no segment expires while an earlier object stays (S3)", Seed(Tiering)),
    one(&["expire-by-latest-time"], "objects expire by the earliest time that may be true (S3)", Seed(Tiering)),
    one(&["evict-on-trust"], "records leave a disk only after the bucket has shown them (S4)", Seed(Tiering)),
    one(
        &["keep-proved-only"],
        "a follower keeps older records only if the head's epoch proves them (S5)",
        Seed(Tiering),
    ),
    one(&["head-epoch"], "a log with another epoch at the uploaded end conflicts with the bucket (S7)", Seed(Tiering)),
    one(&["bucket-wins"], "a leader that disagrees with the bucket restarts from it (S7)", Seed(Tiering)),
    one(&["garbage-above-footer"], "only objects that a footer outranks are its garbage (S8)", Seed(Tiering)),
    one(&["verified-head-only"], "a leader waits until a recovered head is verified (S10)", Seed(Tiering)),
    one(&["trust-recovered-head"], "a recovered head gives way to a later footer (S10)", Seed(Tiering)),
    one(&["adopt-superseded"], "a footer that a later leader's log contradicts is passed over (S10)", Seed(Tiering)),
    one(&["sweep-last-copy"], "a sweep spares the objects that may fill a hole (S8)", Seed(Tiering)),
    one(
        &["adopt-any-survivor"],
        "an object from before an unclean election fills a hole only with proof (S14)",
        Seed(Tiering),
    ),
    one(&["link-check-at-start"], "a copy compares its last batch after an election or a pause (K3)", Seed(Links)),
    one(&["link-check-after-error"], "a copy compares its last batch after an error of the source (K3)", Seed(Links)),
    one(
        &["link-no-skip"],
        "a copy without retention fails if the source deleted records that it lacks (K2)",
        Seed(Links),
    ),
    one(&["link-skipped-tombstones"], "a compacted copy keeps no record from before skipped offsets (K2)", Seed(Links)),
    one(&["link-trim-first"], "a compacted copy deletes its records before it skips offsets (K2)", Seed(Links)),
    one(&["link-tombstones"], "a copy fails if it may have missed tombstones (K5)", Seed(Links)),
    one(&["retention-groups-fresh"], "an old answer of the coordinator counts as none", Seed(Retention)),
    one(&["retention-groups-same-names"], "an answer about other groups counts as none", Seed(Retention)),
    one(&["retention-groups-beyond-end"], "an offset beyond the log's end holds everything", Seed(Retention)),
    one(&["retention-groups-in-bucket"], "a tiered log keeps unread records", Seed(Retention)),
    one(&["retention-groups-keep-offsets"], "a named group's offsets do not expire", Seed(Retention)),
    one(&["start-while-stopped"], "a stopped group gets a start in a new partition (Q13)", Seed(Starts)).breaks(&[60]),
    one(&["start-in-matched-topic"], "a pattern's new topic starts at 0 (Q13)", Seed(Starts)).breaks(&[60]),
    one(&["positions-stay"], "committed positions do not expire by default (Q4)", Seed(Starts)).breaks(&[60]),
    one(&["undelete-elects-from-logs"], "the surviving logs elect, not the stored ISR (U3)", Seed(Undeletion))
        .breaks(&[61]),
    one(
        &["undelete-continues-complete-log"],
        "a stale log of a later epoch is not chosen (U3)",
        Script(registry::undeletion_passes_over_a_stale_log_of_a_later_epoch),
    ),
    one(&["undelete-fences-members"], "the readers of a replaced topic join again (U6)", Seed(Undeletion))
        .breaks(&[62]),
    one(&["txn-verify"], "the coordinator confirms only added partitions (T1)", Seed(Transactions)),
    one(&["txn_no_verify"], "a leader asks before it opens a transaction (T1)", Seed(Transactions)),
    one(
        &["txn_no_epoch_fence"],
        "a leader refuses a batch of an earlier producer epoch (T1)",
        Script(producers::old_epoch_cannot_write_into_an_open_transaction),
    ),
    one(&["txn_no_recheck"], "the confirmed number is checked at the append (T1)", Seed(Transactions)),
    one(&["txn-init-bump"], "InitProducerId raises the epoch (T2)", Seed(Transactions)),
    one(&["txn-end-bump"], "EndTxn version 5 raises the epoch (T2)", Seed(Transactions)),
    one(&["txn-timeout-bump"], "a timeout raises the epoch (T2)", Seed(Transactions)),
    one(&["txn_repeat_marker"], "a repeated marker is not appended (T3)", Seed(Transactions)),
    one(&["txn-commit-offsets"], "offsets commit with the decision (T5)", Seed(Transactions)),
    one(&["txn-abort-offsets"], "an abort discards its offsets (T5)", Seed(Transactions)),
    one(&["txn-add-through-log"], "a deposed coordinator cannot confirm AddPartitionsToTxn (T6)", Seed(Transactions)),
    one(&["txn-all-markers"], "completion waits for every partition (T6)", Seed(Transactions)),
    one(&["txn-report-number"], "a report counts only for its own transaction (T6)", Seed(Transactions)),
    one(&["txn-resend"], "an unreported marker is sent again (T6)", Seed(Transactions)),
    one(&["txn-failover"], "a new leader takes over open and ending transactions (T6, T7)", Seed(Transactions)),
    one(
        &["txn-resolve-open"],
        "a leader does not end a transaction that the registry has open (T7)",
        Seed(Transactions),
    ),
    one(&["txn-resolve-aborted"], "a lost abort marker is not replaced by a commit (T7)", Seed(Transactions)),
    one(&["txn_stale_resolution"], "a resolution is void after a later write (T7)", Seed(Transactions)),
    one(&["handover-before-stop"], "a stop elects only after the handover (H1)", Seed(Handover)).breaks(&[56]),
    one(&["handover-before-election"], "a preferred election waits for the handover (H1)", Seed(Handover))
        .breaks(&[56]),
    one(&["handover-before-move"], "a reassignment waits for the handover (H1)", Seed(Handover)).breaks(&[56]),
    one(
        &["handover-ends-move"],
        "a move that is ready asks for the handover (H1)",
        Script(registry::move_that_removes_the_leader_names_a_successor),
    ),
    one(&["handover-not-for-failures"], "a failed leader is replaced at once (H1)", Seed(Handover)).breaks(&[10]),
    one(
        &["handover-holds-drain"],
        "new batches wait during the drain (H2)",
        Script(handover::move_holds_for_a_growing_time_and_waits_for_every_follower),
    ),
    one(
        &["handover-holds-election"],
        "new batches wait during the election (H2)",
        Script(handover::unknown_outcome_requires_commits_until_the_epoch_changes),
    ),
    one(&["handover-drains"], "the followers have the whole log first (H2)", Seed(Handover)).breaks(&[56, 57]),
    one(&["handover-own-sync"], "the leader has counted its whole log first (H2)", Seed(Handover)).breaks(&[57]),
    one(
        &["handover-epoch"],
        "the election names its partition epoch (H3)",
        Script(registry::stopping_leader_is_replaced_only_by_its_current_proposal),
    ),
    one(
        &["handover-candidates"],
        "only a named replica is elected (H3)",
        Script(registry::stopping_leader_is_replaced_only_by_its_current_proposal),
    ),
    one(
        &["handover-acks-all"],
        "acks=1 counts as acks=all while the outcome is unknown (H3)",
        Script(handover::unknown_outcome_requires_commits_until_the_epoch_changes),
    ),
    one(
        &["handover-ends-with-epoch"],
        "a new partition epoch ends the election (H3)",
        Script(handover::unknown_outcome_requires_commits_until_the_epoch_changes),
    ),
    one(
        &["handover-bound"],
        "every hold ends (H3, H4)",
        Script(handover::move_holds_for_a_growing_time_and_waits_for_every_follower),
    ),
    one(
        &["handover-retry"],
        "a move is tried again (H4)",
        Script(handover::move_holds_for_a_growing_time_and_waits_for_every_follower),
    ),
    one(
        &["handover-move-waits"],
        "a move is never forced (H4)",
        Script(handover::move_holds_for_a_growing_time_and_waits_for_every_follower),
    ),
    one(
        &["handover-longest-log"],
        "a forced stop names the longest logs (H5)",
        Script(handover::late_stop_names_the_follower_with_the_most_records),
    ),
    one(
        &["stop-awaits-handover"],
        "a stop is approved after its handovers (H5)",
        Script(registry::stopping_leader_is_replaced_only_by_its_current_proposal),
    ),
    one(
        &["stop-closes"],
        "a stopping leader without a successor refuses new batches (H6)",
        Script(handover::stop_without_a_successor_refuses_new_batches),
    ),
    one(
        &["stop-keeps-isr"],
        "a stop's drain removes no follower for its lag (H5)",
        Script(handover::stop_keeps_lagging_followers_in_the_isr),
    ),
    one(
        &["stop-refuses-below-min-isr"],
        "acks=all is refused before a stop ends min ISR (H6)",
        Script(handover::leader_stores_nothing_that_a_followers_stop_would_fail),
    ),
    one(
        &["stop-drops-laggards"],
        "a forced stop first commits without the stalled followers (H5)",
        Script(handover::late_stop_first_removes_a_stalled_follower_from_the_isr),
    ),
];
