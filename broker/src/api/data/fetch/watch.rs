//! Tracks the changed partitions of a fetch session, so that an incremental fetch examines only those.

use thalweg_model::ErrorCode;
use tokio::time::Instant;

use super::Deadline;
use crate::api::offsets_topic;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::api::state::session_watch::SessionWatch;
use crate::machine::api::fetch_session::{FetchPlan, SessionRequest};
use crate::machine::api::offsets_topic::NAME;
use crate::partition::fetch::reader::{PartitionRead, ReadBounds, Reader};
use crate::partition::tier::read::client_id;

/// Reads the active partitions of a session, and waits until `deadline` for any of them to have records.
pub(super) async fn read(
    services: &Services,
    cx: &RequestContext,
    request: SessionRequest,
    bounds: ReadBounds,
    deadline: Deadline,
) -> Result<(FetchPlan, Vec<PartitionRead>), ErrorCode> {
    let (sessions, id, epoch) = (&services.fetch_sessions, request.session_id, request.session_epoch);
    let kept = sessions.take_watch(id).and_then(|watch| watch.continued(&request, &bounds));
    sessions.resume(services, request)?;
    let mut watch = kept.unwrap_or_else(|| SessionWatch::new(epoch, sessions.keys(id), bounds));
    loop {
        watch.refresh(services);
        let (plan, slots) = sessions.plan(id, watch.active());
        let mut reader =
            Reader::new(services, watch.bounds.clone(), &plan.wanted).for_client(client_id(cx.connection.peer));
        super::authorize(services, cx, id, &mut reader);
        let reading = offsets_topic::admit_fetch(services, &mut reader).await;
        // Before the read, so that no change is missed.
        watch.park(&reader, &slots);
        let reads = reader.read_all().await;
        let deadline = deadline.after(&reader, &reads);
        if plan.incremental && (reads.is_empty() || !super::is_enough(&reads, 1)) && Instant::now() < deadline {
            let signalled = tokio::time::timeout_at(deadline, watch.parked.told()).await;
            watch.activate(signalled.unwrap_or_default());
            continue;
        }
        for (((slot, wanted), read), partition) in slots.iter().zip(&plan.wanted).zip(&reads).zip(reader.partitions()) {
            // Each fetch of `__consumer_offsets` must count as a reader, or its writer stops.
            let stays = reading.is_some() && partition.is_some_and(|partition| partition.topic.as_str() == NAME);
            if !stays
                && !read.error.is_error()
                && !read.is_told_more()
                && wanted.fetch_offset == read.visible.high_watermark
            {
                watch.set_idle(*slot);
            }
        }
        reader.count_out(&reads);
        sessions.keep_watch(id, watch);
        return Ok((plan, reads));
    }
}
