//! The racks of new partitions.

use std::collections::BTreeSet;

use super::*;

/// Creates partitions of three replicas on brokers with one letter of `racks` each; a capital's broker is fenced. Returns each
/// combination of letters that a partition has.
fn combinations(level: u32, racks: &str, min_isr: &str) -> Vec<String> {
    let mut cluster = Cluster::at_level(level, 0);
    let letters: Vec<char> = racks.chars().collect();
    for (id, letter) in (1..).zip(&letters) {
        let rack = Some(letter.to_ascii_lowercase().to_string());
        let (outcome, _) = cluster.apply(register(RegisterBrokerRequest { rack, ..registration(id, 1) }));
        cluster.unfence(&registered(outcome));
        if letter.is_uppercase() {
            cluster.fence(id);
        }
    }
    let topic = NewTopic { partitions: 10, ..configured("t", 3, &[("min.insync.replicas", min_isr)]) };
    assert_eq!(cluster.create_one(topic).0, 0);
    let combination = |index: i32| {
        let mut ids = cluster.partition("t", index).replicas;
        ids.sort_unstable();
        String::from_iter(ids.iter().map(|id| letters[*id as usize - 1]))
    };
    Vec::from_iter(BTreeSet::from_iter((0..10).map(combination)))
}

#[test]
fn uneven_racks_get_one_replica_each_from_level_13() {
    assert_eq!(combinations(12, "aabc", "2"), ["aab", "aac", "abc"]);
    assert_eq!(combinations(13, "aabc", "2"), ["abc"]);
    assert_eq!(combinations(13, "aabbcC", "2"), ["abc"]);
}

#[test]
fn a_rack_that_is_down_gets_its_replica_if_the_partition_takes_writes_without_it() {
    assert_eq!(combinations(13, "aabbC", "2"), ["abC"]);
    assert_eq!(combinations(13, "aAAbC", "2"), ["abC"]);
    assert_eq!(combinations(13, "aabC", "3"), ["aab"]);
    assert_eq!(combinations(13, "aaaBC", "1"), ["aaB", "aaC"]);
}
