//! The bug zoo: rules that can be switched off, to see whether the simulator notices.

/// One or two deleted rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// Switches as the code names them, at the place where the rule stands.
    pub switches: &'static [&'static str],
    /// What is not so any more.
    pub deletes: &'static str,
}

impl Mutant {
    pub fn name(&self) -> String {
        self.switches.join("+")
    }
}

/// Finds a mutant by its name.
pub fn find(name: &str) -> Option<&'static Mutant> {
    ZOO.iter().find(|mutant| mutant.name() == name)
}

const fn one(switches: &'static [&'static str], deletes: &'static str) -> Mutant {
    Mutant { switches, deletes }
}

/// Every listed mutant.
pub const ZOO: &[Mutant] = &[
    one(&["maximal-isr"], "proposed members count for the watermark (L7)"),
    one(&["epoch-start-at-join"], "who joins holds all from before the epoch (L6)"),
    one(&["watermark-at-join"], "who joins holds all that is committed (L6)"),
    one(&["epoch-start-at-join", "watermark-at-join"], "both of the above"),
    one(&["strict-min-isr"], "the watermark stands still below min ISR (L4)"),
    one(&["truncation-by-epoch"], "a follower cuts where its epoch ends (L3, F2)"),
    one(&["partition-epoch-cas"], "a proposal is for the current partition epoch (3.4)"),
    one(&["leader-epoch-in-proposal"], "a proposal is from the current leader epoch (3.4)"),
    one(&["partition-epoch-cas", "leader-epoch-in-proposal"], "both of the above"),
    one(&["broker-epoch-at-join"], "who joins is in the life that fetched (L6, KIP-903)"),
    one(&["fenced-at-join"], "who joins is not fenced (3.4)"),
    one(&["identical-retry"], "a repeated proposal is the same proposal (L7)"),
    one(&["partition-epoch-on-refusal"], "a refusal uses the proposal up (3.4)"),
    one(&["wiped-check"], "an empty disk is noticed (B2)"),
    one(&["lives-per-storage"], "a replaced disk counts lives anew (B2)"),
    one(&["replacement-is-aware"], "who takes a disk's place knows whose it is (B2)"),
    one(&["lossy-check"], "a power cut is noticed (B2)"),
    one(&["doubtful-excluded"], "who may have lost records is not elected (B3)"),
    one(&["synced-since-change"], "a topic that became flushed counts on who has synced it since (B3)"),
    one(&["synced-before-said"], "who says so has synced what it let count (B3)"),
    one(&["incarnation-order"], "lives of a broker register in order (B2)"),
    one(&["elect-the-unfenced"], "a leader is not fenced (3.4)"),
    one(&["elect-the-eligible"], "a leader comes from ISR or ELR (3.4)"),
    one(&["elr-kept"], "who leaves below min ISR stays eligible (3.4)"),
    one(&["flush-gate"], "only what is synced counts (3.1, F4)"),
    one(&["recovery-sync"], "what recovery keeps is synced (G5)"),
    one(&["recovered-on-disk"], "after an accepted loss a leader has on disk what it shows (3.8)"),
    one(&["write-anew"], "after a failed sync the tail is written anew (B2)"),
    one(&["watermark-before-truncation"], "a diverging answer's watermark is ignored (F2)"),
    one(&["leader-epoch-on-fetch"], "a fetch is for the leader's epoch (L3)"),
    one(&["stale-life-fetch"], "a fetch from an earlier life is refused (L3)"),
    one(&["fetch-matches"], "only the standing fetch is answered (F1)"),
    one(&["leader-epoch-on-fetch", "fetch-matches"], "both of the above"),
    one(&["unproven-below-start"], "what nobody can vouch for below the leader's start is given up (F5)"),
    one(&["place-of-deleted"], "an emptied log keeps its place above deleted records (F2)"),
    one(&["place-of-candidates"], "only who may be elected keeps the place of an emptied log (L3)"),
    one(&["epoch-start-record"], "a leader writes down where its epoch begins (L1)"),
    one(&["epoch-at-append"], "a leader's first batch writes down where its epoch begins"),
    one(&["epoch-start-record", "epoch-at-append"], "both of the above"),
    one(&["newer-registrations-only"], "an older registration changes nothing (3.4, 6)"),
    one(&["one-image-at-once"], "min.insync.replicas is taken together with the ISR of its time (3.4)"),
    one(&["own-registration-first"], "a broker takes no registration older than its own (3.3)"),
    one(&["move-awaits-all"], "a move ends when everybody who comes is in sync (3.4)"),
    one(&["move-keeps-min-isr"], "a move ends with min ISR of those who stay (3.4)"),
    one(&["cancel-keeps-min-isr"], "a move is called off with min ISR of those who stay (3.4)"),
    one(&["topic-id-on-disk"], "a log belongs to one life of its topic (KIP-516)"),
    one(&["removal-awaits-replicas"], "tombstones and markers stay while a replica is out of sync (C1)"),
    one(&["late-replica-copies"], "a follower below the leader's removed offset copies the log again (C3)"),
    one(&["removal-awaits-replicas", "late-replica-copies"], "both of the above, which leaves Kafka's rule"),
    one(&["removal-version"], "a copy restarts after a removal at its source (C3)"),
    one(&["copy-source"], "a copy restarts under another leader (C3)"),
    one(&["removal-inherited"], "a copy inherits its source's removed offset (C2)"),
    one(&["copy-after-unclean"], "compacted followers are rebuilt after an unclean election (C5)"),
    one(&["clean_maps_aborted"], "an aborted record supersedes nothing (C4)"),
    one(&["clean_keeps_aborted"], "the cleaner removes aborted records (C4)"),
    one(&["clean_drops_epoch_boundary"], "the first and last batch of a leader epoch stay (C4)"),
    one(&["read-index"], "who answers makes sure that it leads (R6)"),
    one(&["generation-follows"], "generations follow each other (Q3)"),
    one(&["commit-generation", "session-generation"], "who commits is in the group's generation (Q1)"),
    one(&["commit-generation"], "the same, in the registries alone"),
    one(&["assign-awaits-release"], "a member gets a partition only when no other owns it (Q5)"),
    one(&["assign-still-reported"], "a revoked partition stays owned while its member reports it (Q5)"),
    one(&["assign-needs-report"], "a heartbeat without partitions releases none (Q5)"),
    one(&["assign-restore-revoking"], "a new leader knows the partitions that are being revoked (Q5)"),
    one(&["assign-instance"], "a running static member is not replaced (Q5)"),
    one(&["assign-adopts-claims"], "a conversion keeps the partitions that cooperative members report (Q5)"),
    one(&["assign-frees-on-leave"], "a removed member's partitions are free (Q5)"),
    one(&["assign-topic-changes"], "new partitions are assigned"),
    one(&["assign-deleted-topic"], "a member is asked for its report after an assigned topic is deleted"),
    one(&["assign-stored-first"], "a response waits until its state is stored (Q6)"),
    one(&["assign-version"], "a change applies only to the version that it was made from (Q6)"),
    one(&["assign-new-version"], "a new leader stores a version before its first response (Q6)"),
    one(&["assign-commit-epoch"], "a commit needs a valid member epoch (Q7)"),
    one(&["assign-partition-epoch"], "an earlier epoch commits only partitions owned since then (Q7)"),
    one(&["acks-all-waits"], "acks=all waits for the watermark (L8)"),
    one(&["clock-trusts-wall"], "data is dated and expired by bounds, not by the wall clock (W4)"),
    one(&["clock-dates-by-wall"], "a clock that is behind dates nothing (W4)"),
    one(&["clock-trusts-reboot"], "the downtime of a machine needs confirmation (W1)"),
    one(&["clock-needs-no-witness"], "clocks that changed together confirm nothing (W2)"),
    one(&["share-write-fenced"], "only the newest claim writes share state"),
    one(&["share-write-order"], "a late write does not replace a newer one"),
    one(&["share-confirm-durable"], "an acknowledgement is confirmed only when it is durable"),
    one(&["share-lease"], "a leader delivers only after a recent write"),
    one(&["share-takeover-delay"], "a new leader waits for the old one's lease"),
    one(&["share-holder"], "only the holder of a lock acknowledges"),
    one(&["share-lock-timeout"], "locks expire"),
    one(&["share-delivery-limit"], "attempts are limited"),
    one(&["share-store-acquired"], "acquired records are stored as unfinished"),
    one(&["share-store-dead"], "a record is unfinished until its dead letter is written"),
    one(&["share-dead-letter-durable"], "a dead letter follows a durable rejection"),
    one(&["txn-verify"], "the coordinator confirms only added partitions (T1)"),
    one(&["txn_no_verify"], "a leader asks before it opens a transaction (T1)"),
    one(&["txn_no_recheck"], "the confirmed number is checked at the append (T1)"),
    one(&["txn-init-bump"], "InitProducerId raises the epoch (T2)"),
    one(&["txn-end-bump"], "EndTxn version 5 raises the epoch (T2)"),
    one(&["txn-timeout-bump"], "a timeout raises the epoch (T2)"),
    one(&["txn_repeat_marker"], "a repeated marker is not appended (T3)"),
    one(&["txn-commit-offsets"], "offsets commit with the decision (T5)"),
    one(&["txn-abort-offsets"], "an abort discards its offsets (T5)"),
    one(&["txn-add-through-log"], "a deposed coordinator cannot confirm AddPartitionsToTxn (T6)"),
    one(&["txn-all-markers"], "completion waits for every partition (T6)"),
    one(&["txn-report-number"], "a report counts only for its own transaction (T6)"),
    one(&["txn-resend"], "an unreported marker is sent again (T6)"),
    one(&["txn-failover"], "a new leader takes over open and ending transactions (T6, T7)"),
    one(&["txn-resolve-open"], "a leader does not end a transaction that the registry has open (T7)"),
    one(&["txn-resolve-aborted"], "a lost abort marker is not replaced by a commit (T7)"),
    one(&["txn_stale_resolution"], "a resolution is void after a later write (T7)"),
];
