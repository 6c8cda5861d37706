//! The facts from which a remedy is chosen.

use super::*;

/// Two members, of which one owns both busy partitions.
fn skewed(busy_rate: i64) -> Scene {
    let mut scene = Scene::running(&[1; 4]);
    scene.join("b");
    scene.keep_up(10, 5);
    for index in scene.members["a"].1.topics[0].partitions.clone() {
        scene.rates[index as usize] = busy_rate;
    }
    scene
}

#[test]
fn a_killed_member_is_distinguished_from_one_that_hangs() {
    for (is_killed, silent_ms) in [(true, Some(40_000)), (false, None)] {
        let mut scene = Scene::running(&[10]);
        scene.pass(60);
        scene.members.retain(|_, _| !is_killed);
        scene.pass(40);
        let found = scene.assert_is("stuck", true);
        assert_eq!((found.silent_ms, found.member_count), (silent_ms, Some(1)));
    }
}

#[test]
fn each_member_has_the_load_of_its_partitions() {
    let mut scene = skewed(50);
    scene.pass(1);
    let loads = Vec::from_iter(scene.response().loads.into_iter().map(|one| (one.member_id, one.bytes_per_second)));
    assert_eq!(loads, [("a".to_owned(), 10_000), ("b".to_owned(), 200)]);
}

#[test]
fn the_load_assignor_is_recommended_where_it_relieves_the_busiest_member() {
    let mut scene = skewed(50);
    scene.read(200, 30);
    let found = scene.assert_is("falling_behind", true);
    assert_eq!((found.load_relief_percent, found.assignor.as_str()), (49, "uniform"));
    assert_eq!((found.member_count, found.partition_count, found.member_partition_count), (Some(2), 4, 2));

    // No assignment helps against one hot partition, or against equal ones.
    for (rates, condition) in [([100, 1, 1, 1], "hot_partition"), ([50; 4], "falling_behind")] {
        let mut scene = skewed(1);
        scene.rates = rates.to_vec();
        scene.read(200, 30);
        assert_eq!(scene.assert_is(condition, true).load_relief_percent, 0);
    }
}

#[test]
fn a_group_that_keeps_up_hears_of_the_load_assignor_only_under_real_traffic() {
    for (rate, relief_percent) in [(50, 0), (1_000, 49)] {
        let mut scene = skewed(rate);
        scene.keep_up(60, 5);
        assert_eq!(scene.assert_is("keeping_up", false).load_relief_percent, relief_percent);
    }
}
