//! Tracks the changed partitions of a fetch session, so that an incremental fetch examines only those.

use thalweg_model::ErrorCode;
use tokio::time::Instant;

use super::Deadline;
use super::prompts::Prompter;
use crate::api::offsets_topic;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::api::fetch_session::{FetchPlan, SessionRequest};
use crate::machine::api::offsets_topic::NAME;
use crate::partition::fetch::reader::{PartitionRead, ReadBounds, Reader};
use crate::partition::tier::read::client_id;

/// Reads the ready partitions of a session, and waits until `deadline` for any of them to have records.
pub(super) async fn read(
    services: &Services,
    cx: &RequestContext,
    request: SessionRequest,
    bounds: ReadBounds,
    deadline: Deadline,
    prompter: &mut Prompter<'_>,
) -> Result<(FetchPlan, Vec<PartitionRead>), ErrorCode> {
    let (sessions, id, client) = (&services.fetch_sessions, request.session_id, client_id(cx.connection.peer));
    let mut watch = sessions.resume(services, request, bounds)?;
    let caller = cx.caller();
    if services.advance_prompts(prompter.prompts) || caller.tally.takes_all_partitions() {
        watch.set_all_ready();
    }

    loop {
        watch.refresh(services);
        let plan = sessions.plan(id, &mut watch);
        let mut reader = Reader::new(services, watch.bounds.clone(), &plan.wanted).for_client(client);
        super::authorize(services, cx, id, &mut reader);
        let reading = offsets_topic::admit_fetch(services, &mut reader).await;
        prompter.apply(&plan.wanted, &mut reader);

        // Before the read, so that no change is missed.
        watch.park(&reader);
        let reads = reader.read_all().await;
        let deadline = deadline.limited_by(prompter.prompts).after(&reader, &reads);
        if plan.incremental && (reads.is_empty() || !super::is_enough(&reads, 1)) && Instant::now() < deadline {
            tokio::select! {
                biased;
                slots = tokio::time::timeout_at(deadline, watch.parked.signalled()) => {
                    watch.signalled(slots.unwrap_or_default());
                }
                () = services.until_turn(prompter.prompts) => watch.set_all_ready(),
            }
            continue;
        }

        let ends = reads.iter().zip(reader.partitions()).map(|(read, partition)| {
            // Each fetch of `__consumer_offsets` must count as a reader, or its writer stops.
            let stays = reading.is_some() && partition.is_some_and(|partition| partition.topic.as_str() == NAME);
            (!stays && !read.error.is_error() && !read.has_redirect()).then_some(read.visible.high_watermark)
        });
        watch.answered(&plan.wanted, ends);
        super::count_out(&caller.tally, &reader, &reads);
        sessions.keep_watch(id, watch);
        return Ok((plan, reads));
    }
}
