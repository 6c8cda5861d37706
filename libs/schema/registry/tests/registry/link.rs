//! One registry follows another. The subjects ending in `-value` belong to copied topics, except `local-value`.

use std::collections::BTreeSet;

use serde_json::json;
use thalweg_schema_registry::link::{Answer, Follower, Pass, Report, SubjectUse, UseOf, answer};

use crate::guids::FOREIGN;
use crate::{Cluster, numbered, record, with, wrapper};

fn pass_from(source: &Cluster) -> Pass {
    let registry = source.registries[0].clone();
    let ask = move |question: String| -> Answer {
        let registry = registry.clone();
        Box::pin(async move { Ok(Some(answer(&registry, question, &is_public).await?.to_string())) })
    };
    let subjects = || -> UseOf {
        Box::new(|subject: &str| match subject {
            "local-value" => SubjectUse::Local,
            "moved" => SubjectUse::Contested,
            _ if subject.ends_with("-value") => SubjectUse::Copied,
            _ => SubjectUse::Shared,
        })
    };
    Pass { ask: Box::new(ask), subjects: Box::new(subjects), is_dry_run: false, must_be_fresh: true }
}

fn is_public(subject: &str) -> bool {
    !subject.starts_with("secret")
}

async fn follow(target: &Cluster, source: &Cluster) -> Report {
    Follower::new(target.registries[0].clone(), None).pass(pass_from(source)).await.unwrap().unwrap()
}

fn missing(report: &Report) -> Vec<&str> {
    report.missing.iter().map(|(subject, _)| subject.as_str()).collect()
}

#[tokio::test]
async fn versions_settings_and_guids_follow_both_ways_of_reading_and_then_nothing_is_written() {
    for has_url in [false, true] {
        let (source, target) = (Cluster::new(), Cluster::new());
        let (old, new) = (&source.nodes[0], &target.nodes[0]);
        old.set("mode/z", "mode", "IMPORT").await;
        old.register("z", with(record(&["x"]), json!({"id": 7, "guid": FOREIGN}))).await.unwrap();
        old.register("a-value", wrapper("W", "R", "z")).await.unwrap();
        old.set("config", "compatibility", "FULL").await;
        let mut follower = Follower::new(target.registries[0].clone(), has_url.then(|| old.0.clone()));
        let planned = follower.pass(Pass { is_dry_run: true, ..pass_from(&source) }).await.unwrap().unwrap();
        assert_eq!((planned.pending_count, target.store.with(|state| state.change_calls)), (2, 0));
        follower.pass(pass_from(&source)).await.unwrap();

        old.set("config/a-value", "compatibility", "NONE").await;
        old.register("a-value", numbered(1)).await.unwrap();
        old.ask("DELETE subjects/a-value/versions/1").await.unwrap();
        let report = follower.pass(Pass { must_be_fresh: false, ..pass_from(&source) }).await.unwrap().unwrap();
        assert_eq!((report.present_count, missing(&report).len()), (3, 0));
        for request in ["GET schemas?deleted=true", "GET config", "GET config/a-value"] {
            assert_eq!(new.ask(request).await, old.ask(request).await);
        }
        let calls = target.store.with(|state| state.change_calls);
        follow(&target, &source).await;
        assert_eq!(target.store.with(|state| state.change_calls), calls);
    }
}

#[tokio::test]
async fn after_each_failover_every_id_keeps_its_schema_and_the_new_primary_has_the_latest() {
    let (mut primary, mut standby, mut ids) = (Cluster::new(), Cluster::new(), BTreeSet::new());
    follow(&standby, &primary).await;
    for round in 0..4 {
        let mut registered = Vec::new();
        for (index, cluster) in [&primary, &primary, &standby].into_iter().enumerate() {
            let id = cluster.nodes[0].register("t-value", numbered(3 * round + index)).await.unwrap();
            let request = format!("GET schemas/ids/{id}");
            registered.push((cluster.nodes[0].ask(&request).await, request));
            assert!(ids.insert(id));
        }
        std::mem::swap(&mut primary, &mut standby);
        let report = follow(&standby, &primary).await;
        assert!(report.missing.is_empty(), "{report:?}");
        assert_eq!(standby.nodes[0].ask("GET schemas").await, primary.nodes[0].ask("GET schemas").await);
        for (schema, request) in registered {
            assert_eq!(standby.nodes[0].ask(&request).await, schema);
        }
    }
}

#[tokio::test]
async fn registries_that_follow_each_other_stay_in_their_ranges() {
    let (a, b, mut ids) = (Cluster::new(), Cluster::new(), Vec::new());
    for (number, (target, source)) in [(&a, &b), (&b, &a)].into_iter().cycle().take(6).enumerate() {
        follow(target, source).await;
        ids.push(target.nodes[0].register(&format!("s{number}"), numbered(number)).await.unwrap());
    }
    assert!(ids[0] > 1_000_000);
    assert_eq!(ids, [ids[0], 1, ids[0] + 1, 2, ids[0] + 2, 3]);
}

#[tokio::test]
async fn a_source_that_is_partly_upgraded_is_unread_while_an_old_broker_answers() {
    let (source, target) = (Cluster::new(), Cluster::new());
    let mut follower = Follower::new(target.registries[0].clone(), None);
    for is_old in [false, true, false] {
        let mut pass = pass_from(&source);
        if is_old {
            pass.ask = Box::new(|_| -> Answer { Box::pin(async { Ok(None) }) });
        }
        let report = follower.pass(pass).await.unwrap().unwrap();
        assert_eq!((report.unread.is_some(), report.missing.len()), (is_old, 0));
    }
}

#[tokio::test]
async fn items_that_cannot_be_copied_are_reported_and_change_nothing_local() {
    let (source, target) = (Cluster::new(), Cluster::new());
    let (old, new) = (&source.nodes[0], &target.nodes[0]);
    for (subject, number) in [("moved", 0), ("moved", 20), ("unrelated", 20), ("local-value", 20)] {
        new.register(subject, numbered(number)).await.unwrap();
    }
    let before = new.ask("GET schemas").await;
    let subjects = ["moved", "same-id-value", "moved", "unrelated", "local-value", "refused", "secret", "good-value"];
    for (number, subject) in subjects.into_iter().enumerate() {
        old.register(subject, numbered(number)).await.unwrap();
    }
    old.register("user-value", wrapper("W", "R", "unrelated")).await.unwrap();
    old.set("config", "compatibility", "NONE").await;
    target.store.with(|state| state.refused_subject = Some("refused".to_owned()));

    let report = follow(&target, &source).await;
    assert_eq!(missing(&report), ["moved", "refused", "same-id-value", "unrelated", "user-value"]);
    assert!(report.unread.unwrap().contains("may not read 1 subject"));
    assert_eq!(new.0.compatibility(Some("good-value")).await.unwrap(), "NONE");
    assert_eq!(new.0.compatibility(Some("local-value")).await.unwrap(), "BACKWARD");
    new.purge("good-value").await.unwrap();
    assert_eq!(new.ask("GET schemas").await, before);
    let question = json!({"schemas": {"ids": [7]}}).to_string();
    assert_eq!(answer(&source.registries[0], question, &is_public).await, Ok(json!([null])));
}
