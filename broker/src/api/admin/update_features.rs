//! UpdateFeatures (key 57, versions 0-2): raises the level of thalweg.version (KIP-584).
//!
//! Any other feature is error 95, as in Kafka. So is a level below the current one, or above what some node supports;
//! the message names that node. A request's updates succeed or fail together, so there is at most one, and its error is
//! the top-level error.

use thalweg_model::{ErrorCode, Refusal};
use thalweg_wire::messages::update_features::{FeatureUpdateKey, UpdatableFeatureResult};
use thalweg_wire::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::api::admin_calls;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::image::VERSION_FEATURE;

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let outcome = match request.feature_updates.as_slice() {
        [] => Ok(()),
        updates => match wanted(updates) {
            Ok(level) => admin_calls::raise_level(services, level, request.validate_only).await,
            Err(refusal) => Err(refusal),
        },
    };
    match outcome {
        Err(Refusal { code, message }) => UpdateFeaturesResponse {
            error_code: code.code(),
            error_message: Some(message),
            ..UpdateFeaturesResponse::default()
        },
        // Up to version 1 each feature has a result of its own, unless there is a top-level error.
        Ok(()) if cx.version() <= 1 => UpdateFeaturesResponse {
            results: request.feature_updates.into_iter().map(done).collect(),
            ..UpdateFeaturesResponse::default()
        },
        Ok(()) => UpdateFeaturesResponse::default(),
    }
}

fn done(update: FeatureUpdateKey) -> UpdatableFeatureResult {
    UpdatableFeatureResult { feature: update.feature, ..UpdatableFeatureResult::default() }
}

/// The level that is asked for.
fn wanted(updates: &[FeatureUpdateKey]) -> Result<u32, Refusal> {
    let invalid = |message: String| Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message));
    let [update] = updates else {
        let message = format!("one update is taken at a time, of {VERSION_FEATURE}; the request has {}", updates.len());
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    };
    if update.feature != VERSION_FEATURE {
        return invalid(format!("feature '{}' cannot be updated; only {VERSION_FEATURE} can", update.feature));
    }
    match u32::try_from(update.max_version_level) {
        Ok(level @ 1..) => Ok(level),
        Ok(_) | Err(_) => invalid(format!("{VERSION_FEATURE} cannot be switched off")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(feature: &str, level: i16) -> FeatureUpdateKey {
        FeatureUpdateKey { feature: feature.to_owned(), max_version_level: level, ..Default::default() }
    }

    #[test]
    fn only_one_raise_of_the_one_feature_is_passed_on() {
        let refusal = |updates: &[FeatureUpdateKey]| wanted(updates).unwrap_err();
        assert_eq!(wanted(&[update(VERSION_FEATURE, 4)]), Ok(4));
        assert_eq!(refusal(&[update("metadata.version", 4)]).code.code(), 95);
        for level in [0, -1] {
            assert!(refusal(&[update(VERSION_FEATURE, level)]).message.contains("switched off"));
        }
        assert!(refusal(&[update(VERSION_FEATURE, 4), update(VERSION_FEATURE, 5)]).message.contains("has 2"));
    }
}
