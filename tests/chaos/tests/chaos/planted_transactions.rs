//! The transaction checker finds each planted anomaly, and none in correct histories.

use std::collections::BTreeSet;

use thalweg_chaos::transactions::{History, Kind, check};

/// Transaction 1 commits, 2 aborts, 3 and 4 have unknown outcomes (only 3 commits), 5 is fenced and 6 commits.
/// Partition 2 is compacted. A semicolon ends a line, and a bar ends a history.
const CORRECT: &str = "client writer;found -;\
    write 1.0 0;write 1.1 1;write 1.2 2 7 set;write 1.3 2 8 set;wrote 1.0 0;wrote 1.2 0;wrote 1.3 1;\
    offsets 1;commit 10 1;committed 1;found 1;\
    write 2.0 0;write 2.1 2 7 delete;wrote 2.1 3;offsets 2;aborted 2;found 1;\
    write 3.0 0;write 3.1 1;write 3.2 2 8 delete;wrote 3.2 5;offsets 3;commit 30 3;found 3;\
    write 4.0 0;write 4.1 1;offsets 4;commit 40 4;found 3;\
    write 5.0 0;fenced 5;commit 50 5;\
    write 6.0 0;write 6.1 1;commit 60 6;committed 6;found 3;\
    |client live;got 11 0 0 1.0;got 11 2 0 1.2;got 11 2 1 1.3;got 31 0 4 3.0;\
    |client final;got 99 0 0 1.0;got 99 1 0 1.1;got 99 2 0 1.2;got 99 0 4 3.0;got 99 1 2 3.1;\
    got 99 0 10 6.0;got 99 1 6 6.1;end 0 12 12;end 1 8 8;end 2 7 7;";

/// The text to replace, its replacement, and all rules that this breaks.
const PLANTED: &[(&str, &str, &[Kind])] = &[
    ("got 31", "got 21 0 2 2.0;got 31", &[Kind::AbortedRead]),
    ("got 99 0 10", "got 99 0 8 5.0;got 99 0 10", &[Kind::AbortedRead]),
    ("commit 60 6;committed 6;", "", &[Kind::AbortedRead]),
    ("committed 6", "aborted 6", &[Kind::AbortedRead]),
    ("got 31", "got 29", &[Kind::DirtyRead]),
    ("got 99 1 0 1.1;", "", &[Kind::Torn]),
    ("got 99 1 2 3.1;", "", &[Kind::Torn]),
    ("got 99 0 10", "got 99 0 6 4.0;got 99 0 10", &[Kind::Torn, Kind::OffsetsNotAtomic]),
    ("got 99 0 10 6.0;got 99 1 6 6.1;", "", &[Kind::LostCommit]),
    ("got 99 0 4 3.0;got 99 1 2 3.1;", "", &[Kind::LostCommit]),
    ("end 0", "got 99 0 11 6.0;end 0", &[Kind::Duplicate]),
    ("wrote 1.0 0", "wrote 1.0 1", &[Kind::Misplaced]),
    ("got 31 0 4", "got 31 0 5", &[Kind::Misplaced]),
    ("write 6.1 1", "write 6.1 0", &[Kind::Misplaced]),
    ("got 11 2 0 1.2;got 11 2 1 1.3", "got 11 2 1 1.3;got 11 2 0 1.2", &[Kind::Reordered]),
    ("got 11 0 0 1.0;", "", &[Kind::Skipped]),
    ("end 0", "got 99 0 11 9.0;end 0", &[Kind::Phantom]),
    ("commit 60", "fenced 6;commit 60", &[Kind::ZombieCommit]),
    ("committed 1;found 1", "committed 1;found -", &[Kind::OffsetsNotAtomic]),
    ("offsets 1;", "offsets 1;found 1;", &[Kind::OffsetsNotAtomic]),
    ("aborted 2;found 1", "aborted 2;found 2", &[Kind::OffsetsNotAtomic]),
    ("30 3;found 3", "30 3;found 1", &[Kind::OffsetsNotAtomic]),
    ("40 4;found 3", "40 4;found 4", &[Kind::OffsetsNotAtomic]),
    ("got 99 1 6 6.1;end 0 12 12;end 1 8", "end 0 12 12;end 1 4", &[Kind::StuckLso, Kind::NotReadOut]),
    ("got 99 2 0 1.2;", "", &[Kind::WrongLastValue]),
    ("end 2", "got 99 2 1 1.3;end 2", &[Kind::WrongLastValue]),
    ("end 2 7 7;", "", &[Kind::NotReadOut]),
];

fn broken_rules(run: &str) -> Vec<Kind> {
    let histories: Vec<History> = run.replace(';', "\n").split('|').map(|text| History::parse(text).unwrap()).collect();
    check(&histories).anomalies.into_keys().collect()
}

#[test]
fn a_correct_run_has_no_anomaly_before_or_after_compaction() {
    assert_eq!(broken_rules(CORRECT), []);
    assert_eq!(broken_rules(&CORRECT.replace("end 2", "got 99 2 1 1.3;got 99 2 5 3.2;end 2")), []);
}

#[test]
fn each_planted_anomaly_breaks_exactly_its_rules() {
    for (old, new, rules) in PLANTED {
        assert_eq!(CORRECT.matches(old).count(), 1, "{old}");
        assert_eq!(broken_rules(&CORRECT.replace(old, new)), *rules, "{old} -> {new}");
    }
    let planted: BTreeSet<&Kind> = PLANTED.iter().flat_map(|(_, _, rules)| *rules).collect();
    assert_eq!(planted, Kind::ALL.iter().collect());
}

#[test]
fn a_malformed_line_is_named() {
    for line in ["write 1 0", "write 1.0 0 7", "commit 1", "found 1 2", "begin 1"] {
        assert!(History::parse(&format!("client a\n{line}\n")).unwrap_err().contains("line 2"), "{line}");
    }
}
