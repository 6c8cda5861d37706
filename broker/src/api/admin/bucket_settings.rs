//! Checks changes of the bucket's URL and of the cluster's tiering defaults, before the coordinators see them.

use thalweg_bucket::BucketError;
use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1::config_change::Op;
use thalweg_proto::{BUCKET_URL_KEY, v1};

use crate::api::admin_calls;
use crate::api::config_resource::KIND_BROKER;
use crate::api::services::Services;
use crate::config::properties::is_bucket_setting;

/// Probes a new URL, and turns an empty one into a deletion. An unchanged URL passes, also during an outage.
///
/// # Errors
/// 40 if the bucket cannot be used, 7 if this broker's metadata is not current.
pub(super) async fn check(services: &Services, resource: &mut v1::ConfigResource) -> Result<(), Refusal> {
    if resource.kind != i32::from(KIND_BROKER) {
        return Ok(());
    }
    for change in resource.changes.iter_mut().filter(|change| change.key == BUCKET_URL_KEY) {
        if change.value.take_if(|url| url.trim().is_empty()).is_some() {
            change.set_op(Op::Delete);
        }
    }
    let mut values = resource.changes.iter().filter_map(|change| Some((&*change.key, change.value.as_deref()?)));
    if !values.clone().any(|(key, _)| is_bucket_setting(key)) {
        return Ok(());
    }
    services.catch_up.require().await?;
    // The coordinators refuse a key that is named twice.
    match values.find(|(key, _)| *key == BUCKET_URL_KEY) {
        Some((_, url)) => {
            let refusal =
                |error| Refusal::new(ErrorCode::InvalidConfig, format!("{BUCKET_URL_KEY} is refused: {error}"));
            probe_if_new(services, url).await?.map_err(refusal)
        }
        None => Ok(()),
    }
}

/// The inner result is the probe's. It holds only while the cluster's URL stays the same, so that is checked afterwards.
pub(crate) async fn probe_if_new(services: &Services, url: &str) -> Result<Result<(), BucketError>, Refusal> {
    let current = || services.next_image().bucket_url().map(str::to_owned);
    let before = current();
    if before.as_deref() == Some(url) {
        return Ok(Ok(()));
    }
    if let Err(error) = services.probe_bucket(url).await {
        return Ok(Err(error));
    }
    services.catch_up.require().await?;
    let after = current();
    if after != before && after.as_deref() != Some(url) {
        return Err(Refusal::new(
            ErrorCode::InvalidConfig,
            format!("another request has changed {BUCKET_URL_KEY}; try again"),
        ));
    }
    Ok(Ok(()))
}

/// Sets values for all brokers, without this broker's checks.
///
/// # Errors
/// The coordinators refuse them, or do not respond.
pub(crate) async fn propose(services: &Services, values: &[(&str, &str)]) -> Result<(), Refusal> {
    let set = |(key, value): &(&str, &str)| v1::ConfigChange {
        key: (*key).to_owned(),
        op: Op::Set.into(),
        value: Some((*value).to_owned()),
    };
    let changes = values.iter().map(set).collect();
    let resources = vec![v1::ConfigResource { kind: KIND_BROKER.into(), changes, ..Default::default() }];
    let results = admin_calls::alter_configs(
        services,
        v1::AlterConfigsRequest { resources, validate_only: false, ..Default::default() },
    );
    results.await?.iter().try_for_each(|result| admin_calls::refused(result.error.as_ref()))
}
