//! DeleteShareGroupOffsets (key 92, version 0): deletes the state that a share group without members has for some topics.

use thalweg_model::{Refusal, TopicId};
use thalweg_proto::v1;
use thalweg_wire::messages::delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic;
use thalweg_wire::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

use crate::api::access::audit;
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::share_client;

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let names: Vec<String> = request.topics.into_iter().map(|topic| topic.topic_name).collect();
    let reset = v1::ShareReset { group_id: request.group_id, deleted_topics: names.clone(), ..Default::default() };
    let deleted = async {
        audit::offsets::before_share_reset(services, cx, &reset).await.map_err(share_client::failure)?;
        share_client::reset(services, reset).await
    };
    match deleted.await {
        Ok(response) => {
            let topics = names.into_iter().zip(response.results).map(|(topic_name, result)| {
                let (code, error_message) = code_and_message(result.error.as_ref());
                let topic_id = services.next_image().topic(&topic_name).map_or(TopicId::ZERO, |topic| topic.id);
                DeleteShareGroupOffsetsResponseTopic { topic_name, topic_id, error_code: code.code(), error_message }
            });
            DeleteShareGroupOffsetsResponse { responses: topics.collect(), ..Default::default() }
        }
        Err(Refusal { code, message }) => DeleteShareGroupOffsetsResponse {
            error_code: code.code(),
            error_message: Some(message),
            ..Default::default()
        },
    }
}
