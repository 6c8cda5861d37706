//! Groups that the coordinator assigns.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use thalweg_client::consumer::{Rebalance, RebalanceListener};
use thalweg_client::{Client, Consumer, ConsumerConfig, ErrorCode, GroupProtocol, OffsetReset};
use thalweg_tests::{DEADLINE, until_async};

use crate::clients::Fixture;

fn config() -> ConsumerConfig {
    ConsumerConfig::group("g").offset_reset(OffsetReset::Earliest)
}

fn member(client: &Client, config: ConsumerConfig) -> Consumer {
    let mut consumer =
        Consumer::with_protocol(client, config, GroupProtocol::Consumer { assignor: None, rack: None }).unwrap();
    consumer.subscribe(["t"]).unwrap();
    consumer
}

async fn holds(consumer: &mut Consumer, count: usize) -> bool {
    consumer.poll(Duration::from_millis(20)).await.unwrap();
    consumer.assignment().len() == count
}

async fn next_offset(consumer: &mut Consumer) -> i64 {
    consumer.poll(DEADLINE).await.unwrap().unwrap().first_offset().0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_revokes_only_what_moves_and_a_static_restart_nothing() {
    let fixture = Fixture::start(4);
    let client = fixture.client().await;
    let events = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&events);
    let listener = RebalanceListener(Arc::new(move |event| seen.lock().unwrap().push(event.clone())));
    let mut first = member(&client, ConsumerConfig { on_rebalance: Some(listener), ..config() });
    until_async("one member", async || holds(&mut first, 4).await).await;
    let all = first.assignment();
    let fixed = ConsumerConfig { group_instance_id: Some("i".to_owned()), ..config() };
    for _ in 0..2 {
        let mut second = member(&client, fixed.clone());
        until_async("two members", async || holds(&mut first, 2).await & holds(&mut second, 2).await).await;
        let expected =
            [Rebalance::Assigned(all.clone()), Rebalance::Revoked(second.assignment()), Rebalance::Assigned([].into())];
        assert_eq!(*events.lock().unwrap(), expected);
        let duplicate = member(&client, fixed.clone()).poll(DEADLINE).await.unwrap_err();
        assert_eq!(duplicate.code(), Some(ErrorCode::UnreleasedInstanceId));
        second.close().await.unwrap();
    }
    let described = fixture.describe();
    assert_eq!([&described["type"], &described["assignor"]], ["consumer", "uniform"]);
    assert_eq!(described["members"][0]["assignment"], described["members"][0]["target_assignment"]);
    assert_eq!(fixture.cli.json("group explain g")["rebalances"][0]["moved_count"], 2);
    assert_eq!(fixture.cli.json("group rebalance g --dry-run")["members"][1]["partition_count_after"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_seek_is_not_overwritten_by_the_members_old_position() {
    let fixture = Fixture::start(1);
    fixture.produce("a\nb\nc\n");
    let mut consumer = member(&fixture.client().await, config());
    assert_eq!(next_offset(&mut consumer).await, 0);
    consumer.commit().await.unwrap();
    fixture.assert_refused("group seek g --to 1", 1, "--live");
    fixture.cli.ok("group seek g --to 1 --live");
    consumer.commit().await.unwrap_err();
    until_async("the member notices", async || consumer.generation_id().is_none()).await;
    assert_eq!(next_offset(&mut consumer).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pattern_follows_new_and_recreated_topics() {
    let fixture = Fixture::start(1);
    let mut consumer = member(&fixture.client().await, ConsumerConfig { auto_commit: Some(DEADLINE), ..config() });
    consumer.subscribe_pattern(r"new[\w-.]+").await.unwrap();
    for _ in 0..2 {
        fixture.cli.ok("topic create new-1 -p 1");
        fixture.cli.ok_with("topic produce new-1", b"a\n");
        assert_eq!(next_offset(&mut consumer).await, 0);
        fixture.client().await.admin().delete_topic("new-1").await.unwrap();
    }
}

#[test]
fn consume_keeps_its_offsets_across_protocols() {
    let fixture = Fixture::start(1);
    fixture.produce("a\nb\nc\n");
    assert_eq!(fixture.cli.ok("topic consume t -G g -c 1").out, "a\n");
    fixture.assert_refused("group rebalance g", 1, "group.protocol=consumer");
    fixture.assert_refused("topic consume t -G g --share", 1, "classic group");
    fixture.assert_refused("topic consume t -G g --assignor load", 2, "--protocol consumer");
    fixture.assert_refused("topic consume t -G g --protocol consumer --assignor sticky", 1, "UNSUPPORTED_ASSIGNOR");
    assert_eq!(fixture.cli.ok("topic consume t -G g -c 1 --protocol consumer --assignor load").out, "b\n");
    fixture.assert_lag(1);
    assert_eq!(fixture.cli.ok("topic consume t -G g -e").out, "c\n");
}
