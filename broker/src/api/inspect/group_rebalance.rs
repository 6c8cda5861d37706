//! The Inspect requests of `thalweg group rebalance`.

use thalweg_inspect::group_rebalance::{GroupPlan, MemberLoad, PlannedMove};
use thalweg_model::Refusal;
use thalweg_proto::v1;

use crate::api::access::Access;
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(super) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: v1::RebalanceConsumersRequest,
) -> Result<GroupPlan, Refusal> {
    let response = services.consumers.rebalance(request).await?;
    if let (code, Some(message)) = code_and_message(response.error.as_ref()) {
        return Err(Refusal::new(code, message));
    }
    let assignor = response.assignor().name().to_owned();
    let members = response.members.into_iter().map(|member| MemberLoad {
        member_id: member.member_id,
        client_id: member.client_id,
        partition_count_before: member.partition_count_before,
        partition_count_after: member.partition_count_after,
        load_before: member.load_before,
        load_after: member.load_after,
    });
    let moves = response.moves.into_iter().map(|v1::ConsumerMove { topic, partition, from, to, load }| PlannedMove {
        topic,
        partition,
        from,
        to,
        load,
    });
    let mut plan = GroupPlan { assignor, members: members.collect(), moves: moves.collect() };
    if let Some(access) = Access::of(services, cx) {
        access.filter_group_plan(&mut plan);
    }
    Ok(plan)
}
