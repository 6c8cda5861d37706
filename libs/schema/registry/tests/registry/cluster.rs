//! Copies that lag, lost replies, resets, and a lost quorum.

use std::time::Duration;

use futures_util::future::{join, join_all, join3};
use serde_json::json;

use crate::{Cluster, numbered, record, with, wrapper};

#[tokio::test]
async fn nothing_starts_before_the_first_request() {
    let Cluster { store, registries, nodes } = Cluster::new();
    tokio::task::yield_now().await;
    assert_eq!(store.with(|state| state.follow_calls), 0);
    nodes[0].register("s", numbered(1)).await.unwrap();
    assert_eq!(nodes[0].ask("GET schemas/ids/2").await, Err(40403));
    assert!(registries[1].metrics().is_none());
    let metrics = registries[0].metrics().unwrap();
    assert_eq!((metrics.schemas, metrics.subjects, metrics.is_following, metrics.responses), (1, 1, true, [1, 1, 0]));
    registries[1].stop();
    assert_eq!(nodes[1].ask("GET subjects").await, Err(50003));
}

#[tokio::test]
async fn known_schemas_need_no_leader_and_a_miss_is_then_no_404() {
    let Cluster { store, nodes: [a, b, _], .. } = Cluster::new();
    a.register("s", numbered(1)).await.unwrap();
    let calls = store.with(|state| {
        state.has_no_leader = true;
        (state.position_calls, state.change_calls)
    });
    assert!(a.ask("GET schemas/ids/1").await.is_ok());
    assert!(a.ask("GET subjects/s/versions/1").await.is_ok());
    assert!(a.send("POST subjects/s", numbered(1)).await.is_ok());
    assert_eq!(a.register("s", numbered(1)).await, Ok(1));
    assert_eq!(store.with(|state| (state.position_calls, state.change_calls)), calls);
    assert_eq!(a.ask("GET subjects").await, Ok(json!(["s"])));
    assert!(a.ask("GET subjects/s/versions/latest").await.is_ok());
    let misses =
        join3(a.ask("GET schemas/ids/2"), a.ask("GET subjects/t/versions/latest"), b.ask("GET subjects")).await;
    assert_eq!(misses, (Err(50003), Err(50003), Err(50003)));

    let recover = async {
        store.until(|state| state.change_calls > calls.1 + 1).await;
        store.with(|state| state.has_no_leader = false);
    };
    assert_eq!(join(a.register("s", numbered(2)), recover).await.0, Ok(2));
}

#[tokio::test]
async fn a_lagging_copy_catches_up_before_it_refuses_and_misses_share_a_call() {
    let Cluster { store, nodes: [a, b, _], .. } = Cluster::new();
    join(a.ask("GET subjects"), b.ask("GET subjects")).await.0.unwrap();
    store.with(|state| state.is_feed_held = true);
    let read = async {
        store.until(|state| state.position.revision == 1).await;
        let before = store.with(|state| state.position_calls);
        let release = async {
            store.until(|state| state.position_calls > before).await;
            store.with(|state| state.is_feed_held = false);
        };
        let by_id = join_all((0..20).map(|_| b.ask("GET schemas/ids/1")));
        let (found, referrer, ()) = join3(by_id, b.register("outer", wrapper("W", "R", "s")), release).await;
        assert!(found.iter().all(Result::is_ok));
        assert_eq!(referrer, Ok(2));
        assert!(store.with(|state| state.position_calls) - before <= 3);
    };
    assert_eq!(join(a.register("s", numbered(1)), read).await.0, Ok(1));
}

#[tokio::test]
async fn a_change_with_a_lost_reply_applies_once() {
    for hides_lost_changes in [false, true] {
        let Cluster { store, nodes: [a, ..], .. } = Cluster::new();
        store.with(|state| (state.lost_replies, state.hides_lost_changes) = (4, hides_lost_changes));
        assert_eq!(a.register("s", numbered(1)).await, Ok(1));
        assert_eq!(a.register("s", numbered(2)).await, Ok(2));
        assert_eq!(a.ask("DELETE subjects/s/versions/latest").await, Ok(json!(2)));
        assert_eq!(a.ask("DELETE subjects/s/versions/2?permanent=true").await, Ok(json!(2)));
        assert_eq!(a.ask("GET subjects/s/versions").await, Ok(json!([1])));
    }
}

#[tokio::test]
async fn the_loser_of_a_race_is_checked_against_the_winner() {
    let Cluster { store, nodes: [a, b, _], .. } = Cluster::new();
    let release_after = async |count: u32| {
        let before = store.with(|state| {
            state.are_changes_held = true;
            state.change_calls
        });
        store.until(|state| state.change_calls == before + count).await;
        store.with(|state| state.are_changes_held = false);
    };
    let ((), one, other) =
        join3(release_after(2), a.register("s", record(&["x"])), b.register("s", record(&["y"]))).await;
    assert!(matches!((one, other), (Ok(1), Err(409)) | (Err(409), Ok(1))), "{one:?} {other:?}");

    join(a.ask("GET subjects"), b.ask("GET subjects")).await.0.unwrap();
    let ((), referrer, deletion) =
        join3(release_after(2), a.register("t", wrapper("W", "R", "s")), b.ask("DELETE subjects/s")).await;
    assert!(matches!((&referrer, &deletion), (Ok(_), Err(42206)) | (Err(42201), Ok(_))), "{referrer:?} {deletion:?}");
}

#[tokio::test]
async fn a_node_that_writes_without_a_break_lets_others_write() {
    let Cluster { store, nodes: [a, b, _], .. } = Cluster::new();
    store.with(|state| state.latency = Some(Duration::from_millis(5)));
    let busy = join_all((0..3).map(|_| async {
        loop {
            a.set("config", "compatibility", "FULL").await;
        }
    }));
    let other = async {
        store.until(|state| state.position.revision > 2).await;
        b.register("s", numbered(1)).await
    };
    tokio::select! {
        _ = busy => {}
        id = tokio::time::timeout(Duration::from_secs(60), other) => assert_eq!(id, Ok(Ok(1))),
    }
}

#[tokio::test]
async fn waiting_registrations_share_a_change_and_a_refusal_hits_only_its_own() {
    let Cluster { store, nodes: [a, ..], .. } = Cluster::new();
    a.set("mode", "mode", "IMPORT").await;
    store.with(|state| state.refused_subject = Some("3".to_owned()));
    let import =
        async |number: usize| a.register(&number.to_string(), with(numbered(number), json!({"id": number}))).await;
    let expected: Vec<_> = (1..=6).map(|id| if id == 3 { Err(42205) } else { Ok(id) }).collect();
    assert_eq!(join_all((1..=6).map(import)).await, expected);

    // Only the first change can leave before the others are queued, however slow parsing is.
    let before = store.with(|state| {
        state.are_changes_held = true;
        state.change_calls
    });
    let release = async {
        // Parsers take their turns in order, so nearly all imports are queued after these checks.
        for _ in 0..4 {
            a.send("POST compatibility/subjects/other/versions", numbered(0)).await.unwrap();
        }
        store.with(|state| state.are_changes_held = false);
    };
    assert!(join(join_all((10..610).map(import)), release).await.0.iter().all(Result::is_ok));
    assert!(store.with(|state| state.change_calls) - before < 300);
    let subjects = a.ask("GET subjects").await.unwrap();
    let subjects: Vec<&str> = subjects.as_array().unwrap().iter().map(|name| name.as_str().unwrap()).collect();
    assert!(subjects.len() == 605 && subjects.is_sorted_by(|one, other| one < other));
    assert_eq!(a.ask("GET schemas?offset=2").await.unwrap().as_array().unwrap().len(), 603);
}

#[tokio::test]
async fn a_reset_replaces_the_copy_only_when_it_is_complete() {
    let Cluster { store, nodes: [a, ..], .. } = Cluster::new();
    a.register("kept", numbered(1)).await.unwrap();
    let backup = store.with(|state| (state.entries.clone(), state.position));
    a.register("lost", numbered(2)).await.unwrap();
    store.with(|state| {
        (state.entries, state.position) = backup;
        (state.last_id, state.broken_resets) = (1_000, u32::MAX);
        state.log.clear();
        state.epoch += 1;
    });
    store.until(|state| state.broken_resets < u32::MAX - 1).await;
    assert!(a.ask("GET schemas/ids/1").await.is_ok());
    store.with(|state| state.broken_resets = 0);
    assert_eq!(a.register("new", numbered(3)).await, Ok(1_001));
    assert_eq!(a.ask("GET subjects").await, Ok(json!(["kept", "new"])));
}
