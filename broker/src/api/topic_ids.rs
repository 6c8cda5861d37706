//! The versions of OffsetCommit, OffsetFetch and TxnOffsetCommit that name topics by id (KIP-848, KIP-1319).
//!
//! Authorization and the handlers work with names, so ids are replaced before them and restored afterwards. The partitions of an
//! unknown id get error 100.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::{ErrorCode, TopicId};
use thalweg_wire::Api;
use thalweg_wire::messages::{OffsetCommitRequest, OffsetFetchRequest, TxnOffsetCommitRequest};
use tokio::time::Instant;

use super::access::audit::Audited;
use super::access::guard::{self, Guarded};
use super::request::{CloseReason, Reply, RequestContext};
use super::services::Services;
use super::{groups, quotas, transactions};
use crate::machine::image::Image;

pub(super) fn applies(cx: &RequestContext) -> bool {
    matches!((cx.header.api, cx.version()), (Api::OffsetCommit | Api::OffsetFetch, 10..) | (Api::TxnOffsetCommit, 6..))
}

pub(super) async fn answer(
    services: &Services,
    cx: &RequestContext,
    body: &Bytes,
    muted_until: Option<Instant>,
) -> Result<Reply, CloseReason> {
    // One image serves both directions, so that the response has the request's ids even if a topic is deleted meanwhile.
    let image = Arc::clone(&services.image());
    macro_rules! restore {
        ($topics:expr) => {
            $topics.retain_mut(|topic| {
                let codes = topic.partitions.iter_mut().map(|partition| &mut partition.error_code);
                restore_id(&image, &topic.name, codes).map(|id| topic.topic_id = id).is_some()
            })
        };
    }
    macro_rules! commit {
        ($request:ty, $handle:path) => {{
            let mut request: $request = cx.decode(body)?;
            for topic in &mut request.topics {
                topic.name = name_of(&image, topic.topic_id);
            }
            let mut response = guarded(services, cx, request, |request| $handle(services, cx, request)).await;
            restore!(response.topics);
            cx.encode(quotas::throttled(response, muted_until))
        }};
    }
    match cx.header.api {
        Api::OffsetCommit => commit!(OffsetCommitRequest, groups::offset_commit::handle),
        Api::TxnOffsetCommit => commit!(TxnOffsetCommitRequest, transactions::txn_offset_commit::handle),
        Api::OffsetFetch => {
            let mut request: OffsetFetchRequest = cx.decode(body)?;
            for topic in request.groups.iter_mut().flat_map(|group| group.topics.iter_mut().flatten()) {
                topic.name = name_of(&image, topic.topic_id);
            }
            let handle = |request| groups::offset_fetch::handle(services, cx, request);
            let mut response = guarded(services, cx, request, handle).await;
            for group in &mut response.groups {
                restore!(group.topics);
            }
            cx.encode(quotas::throttled(response, muted_until))
        }
        api => Err(CloseReason::NotServed { api }),
    }
}

async fn guarded<R: Guarded + Audited, F: Future<Output = R::Response>>(
    services: &Services,
    cx: &RequestContext,
    mut request: R,
    handle: impl FnOnce(R) -> F,
) -> R::Response {
    let admitted = match guard::begin(services, cx, &mut request) {
        ControlFlow::Continue(admitted) => admitted,
        ControlFlow::Break(denial) => return denial,
    };
    let mut response = handle(request).await;
    guard::finish(services, cx, admitted, &mut response);
    response
}

fn name_of(image: &Image, id: TopicId) -> String {
    image.topic_by_id(id).map_or_else(|| format!("{UNKNOWN_PREFIX}{}", id.to_base64()), |topic| topic.name.to_string())
}

/// `None` for a stored offset of a topic that this broker does not know.
fn restore_id<'a>(image: &Image, name: &str, error_codes: impl Iterator<Item = &'a mut i16>) -> Option<TopicId> {
    let Some(unknown) = name.strip_prefix(UNKNOWN_PREFIX) else { return image.topic(name).map(|topic| topic.id) };
    let kept =
        [ErrorCode::GroupAuthorizationFailed, ErrorCode::TransactionalIdAuthorizationFailed].map(ErrorCode::code);
    for code in error_codes.filter(|code| !kept.contains(code)) {
        *code = ErrorCode::UnknownTopicId.code();
    }
    TopicId::from_base64(unknown)
}

/// No topic name contains a colon.
const UNKNOWN_PREFIX: &str = "id:";
