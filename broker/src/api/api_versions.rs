//! ApiVersions (key 18, versions 0-5): lists the APIs and versions that this broker serves.
//!
//! - A version above ours is answered in version 0 with error 35 and the one entry of key 18, so that the client can
//!   retry with a lower version (KIP-511); see [`unsupported`].
//! - From version 3 on the client names itself; a name or version that breaks Kafka's pattern is error 42.
//! - In version 5 the client may name the cluster and the node that it expects; a mismatch is error 129 (KIP-1242).
//! - The APIs of missing features are listed too, and metadata.version is that of Kafka 4.4: tools tell the release by both.
//! - Inspect, which is our own, is listed to our own client only: other clients need not handle an unknown key.
//! - Our own client is answered once this broker's metadata is current. Each command of the command line opens its own
//!   connections, so its login, Metadata and Produce requests see what the command before it changed.
//! - Features are listed from version 3 on. transaction.version switches clients to KIP-890.
//!   The three tagged fields are sent together or not at all: librdkafka before 2.2 misreads tagged fields,
//!   and copes with these. The epoch is the level itself: like the level it only rises.

use bytes::{Bytes, BytesMut};
use thalweg_model::ErrorCode;
use thalweg_proto::LEVELS;
use thalweg_wire::Api;
use thalweg_wire::header::{self, EncodeFrameError};
use thalweg_wire::messages::api_versions::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use thalweg_wire::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::request::RequestContext;
use super::services::Services;
use super::tally::Tally;
use crate::machine::image::VERSION_FEATURE;
use crate::machine::network::libraries::Library;

/// The client library that sent this request. The connection's `tally` gets the client's names.
pub(crate) fn library(cx: &RequestContext, body: &Bytes, tally: &Tally) -> Library {
    let request = cx.decode::<ApiVersionsRequest>(body).unwrap_or_default();
    tally.set_client_id(cx.client_id());
    tally.set_library(&request.client_software_name, &request.client_software_version);
    Library::of(&request.client_software_name, cx.client_id())
}

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let named = is_software_name(&request.client_software_name) && is_software_name(&request.client_software_version);
    if (cx.version() >= 3 && !named) || request.cluster_id.is_some() != (request.node_id != -1) {
        return ApiVersionsResponse { error_code: ErrorCode::InvalidRequest.code(), ..Default::default() };
    }
    if request.client_software_name == OUR_CLIENT {
        services.own_clients.add(&cx.connection);
        services.catch_up.prefer().await;
    }
    let image = services.image();
    if let Some(expected) = request.cluster_id.as_deref()
        && (request.node_id != services.node_id().0 || (!image.cluster_id.is_empty() && expected != &*image.cluster_id))
    {
        return ApiVersionsResponse { error_code: ErrorCode::RebootstrapRequired.code(), ..Default::default() };
    }
    services.clients.note(&request.client_software_name, &request.client_software_version);
    let mut api_keys = served(&request.client_software_name);
    api_keys.extend(super::switched_off::listed());
    api_keys.sort_by_key(|api| api.api_key);
    let response = ApiVersionsResponse { api_keys, ..Default::default() };
    if cx.version() >= 3 { with_features(response, image.level()) } else { response }
}

/// Adds no features until this broker knows the cluster's level.
fn with_features(response: ApiVersionsResponse, level: u32) -> ApiVersionsResponse {
    let Some(finalized) = i16::try_from(level).ok().filter(|level| *level > 0) else { return response };
    let narrow = |level: u32| i16::try_from(level).unwrap_or(i16::MAX);
    let name = VERSION_FEATURE.to_owned();
    let supported = SupportedFeatureKey {
        name: name.clone(),
        min_version: narrow(*LEVELS.start()),
        max_version: narrow(*LEVELS.end()),
    };
    // Kafka's format is a range, but since KIP-778 only its upper end has a meaning.
    let finalized_key = FinalizedFeatureKey { name, max_version_level: finalized, min_version_level: finalized };
    let mut response = ApiVersionsResponse {
        supported_features: vec![supported],
        finalized_features_epoch: i64::from(finalized),
        finalized_features: vec![finalized_key],
        ..response
    };
    for (name, own) in FEATURES {
        let name = name.to_owned();
        response.supported_features.push(SupportedFeatureKey {
            name: name.clone(),
            min_version: own,
            max_version: own,
        });
        response.finalized_features.push(FinalizedFeatureKey { name, max_version_level: own, min_version_level: own });
    }
    response
}

/// The answer to a version that we do not know.
///
/// # Errors
/// The broker's fault; see [`EncodeFrameError`].
pub(crate) fn unsupported(correlation_id: i32) -> Result<Bytes, EncodeFrameError> {
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: served("").into_iter().filter(|api| api.api_key == Api::ApiVersions.code()).collect(),
        ..Default::default()
    };
    let mut out = BytesMut::new();
    header::encode_response(&mut out, 0, correlation_id, &response)?;
    Ok(out.freeze())
}

fn served(software: &str) -> Vec<ApiVersion> {
    let listed = Api::ALL.iter().filter(|key| !key.is_private() || software == OUR_CLIENT);
    listed
        .map(|key| (key, key.versions()))
        .map(|(key, versions)| ApiVersion {
            api_key: key.code(),
            min_version: *versions.start(),
            max_version: *versions.end(),
        })
        .collect()
}

/// Kafka's features and their levels.
const FEATURES: [(&str, i16); 6] = [
    // 4.4-IV2.
    ("metadata.version", 33),
    ("eligible.leader.replicas.version", 1),
    ("transaction.version", 2),
    ("group.version", 1),
    ("share.version", 2),
    ("streams.version", 1),
];
/// The software name that our client sends.
const OUR_CLIENT: &str = "thalweg";

/// `[a-zA-Z0-9]([a-zA-Z0-9.-]*[a-zA-Z0-9])?`
fn is_software_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let ends = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    ends(bytes.first())
        && ends(bytes.last())
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_names_follow_kafkas_pattern() {
        for name in ["librdkafka", "apache-kafka-java", "4.4.0", "a"] {
            assert!(is_software_name(name), "{name}");
        }
        for name in ["", "-a", "a-", ".", "a b", "ä"] {
            assert!(!is_software_name(name), "{name}");
        }
    }

    #[test]
    fn an_unknown_version_is_answered_with_our_range_of_this_api_alone() {
        let frame = unsupported(7).unwrap();
        // Size, correlation id, error 35, one entry: key 18, versions 0 to 5.
        assert_eq!(&frame[..], [0, 0, 0, 16, 0, 0, 0, 7, 0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5]);
    }

    #[test]
    fn the_level_is_sent_with_all_three_tags_or_with_none() {
        let response_at = |level| with_features(ApiVersionsResponse::default(), level);
        assert_eq!(response_at(0), ApiVersionsResponse::default(), "before the cluster is known");
        let known = response_at(16);
        let supported = &known.supported_features[0];
        assert_eq!((supported.min_version, supported.max_version), (1, *LEVELS.end() as i16));
        let finalized = &known.finalized_features[0];
        assert_eq!((finalized.max_version_level, known.finalized_features_epoch), (16, 16));
        assert_eq!((supported.name.as_str(), finalized.name.as_str()), ("thalweg.version", "thalweg.version"));
    }

    #[test]
    fn old_librdkafka_finds_what_it_needs_to_compress() {
        let served = served("librdkafka");
        let range = |key: Api| served.iter().find(|api| api.api_key == key.code()).map(|api| api.min_version);
        assert_eq!(range(Api::Produce), Some(0));
        assert_eq!(range(Api::FindCoordinator), Some(0));
    }

    #[test]
    fn our_own_api_is_listed_to_our_own_client_alone() {
        let lists_it = |software| served(software).iter().any(|api| api.api_key == Api::Inspect.code());
        assert!(lists_it("thalweg"));
        assert!(!lists_it("") && !lists_it("librdkafka") && !lists_it("apache-kafka-java"));
    }
}
