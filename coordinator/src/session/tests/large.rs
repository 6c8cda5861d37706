//! Large groups, and the limits on their size.

use thalweg_model::ErrorCode;

use super::*;

fn with_metadata(member_id: &str, metadata: &Bytes) -> JoinRequest {
    let protocols = vec![JoinProtocol { name: "range".to_owned(), metadata: metadata.clone() }];
    JoinRequest { protocols, api_version: 3, ..joining(member_id, "c") }
}

fn too_large() -> i32 {
    ErrorCode::GroupMaxSizeReached.code().into()
}

#[test]
fn ten_thousand_members_join_sync_and_expire() {
    let mut leader = Leader::with(CoordinatorSettings::default());
    let joins: Vec<Ticket> = (0..10_000).map(|_| leader.enter("c")).collect();
    leader.pass_ms(6_000);
    let members: Vec<JoinResponse> = joins.into_iter().map(|ticket| leader.joined(ticket)).collect();
    assert_eq!(members[0].members.len(), 10_000);
    let mut syncs: Vec<Ticket> = members[1..].iter().map(|member| leader.sync(member, &[])).collect();
    let assignments: Vec<_> = members.iter().map(|member| (member.member_id.as_str(), "a")).collect();
    syncs.push(leader.sync(&members[0], &assignments));
    assert!(syncs.into_iter().all(|ticket| leader.synced(ticket).assignment == "a"));
    leader.pass_ms(9_000);
    assert_eq!(leader.heartbeat(&members[7]), 0);
    leader.pass_ms(1_000);
    let remaining: Vec<String> = leader.describe().members.into_iter().map(|member| member.member_id).collect();
    assert_eq!(remaining, [members[7].member_id.clone()]);
}

#[test]
fn a_member_is_refused_while_the_subscriptions_would_exceed_the_limit() {
    let mut leader = Leader::with(CoordinatorSettings::default());
    let metadata = Bytes::from(vec![0; 20 << 20]);
    let [first, second, third] = [(); 3].map(|()| leader.join(with_metadata("", &metadata)));
    assert!(leader.is_waiting(first) && leader.is_waiting(second));
    assert_eq!(code(&leader.joined(third).error), too_large());
    let again = leader.join(with_metadata("c-id1", &metadata));
    assert!(leader.is_waiting(again), "a member's new subscription replaces its old one");
    assert_eq!(leader.leave("c-id2", None), 0);
    let fourth = leader.join(with_metadata("", &metadata));
    assert!(leader.is_waiting(fourth));
}

#[test]
fn assignments_above_the_limit_are_refused_and_not_proposed() {
    let mut leader = Leader::new();
    let ticket = leader.enter("one");
    let one = leader.joined(ticket);
    let proposals = leader.proposals;
    let sync = leader.sync(&one, &[(&one.member_id, "a".repeat(16 << 20).leak())]);
    assert_eq!((code(&leader.synced(sync).error), leader.proposals), (too_large(), proposals));
}
