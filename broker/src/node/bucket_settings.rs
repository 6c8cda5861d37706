//! Gives the cluster the bucket's URL and the tiering defaults of this node's configuration, where the cluster has no value.

use std::sync::Arc;
use std::time::Duration;

use thalweg_bucket::BucketError;
use thalweg_bucket::probe::Endpoints;
use thalweg_model::Refusal;
use thalweg_proto::BUCKET_URL_KEY;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::lifecycle::BrokerLifecycle;
use crate::api::admin::bucket_settings::{probe_if_new, propose};
use crate::api::services::Services;
use crate::cluster::tier::bucket::Duty;
use crate::machine::image::ConfigScope;
use crate::machine::tier::bucket_maintenance::BACKOFF;

/// Waits for the first attempt, so that a new cluster has its bucket before it has clients. Later attempts run in the background.
///
/// # Errors
/// The cluster has no bucket, and the configured one is unusable or belongs to another cluster. Or an allowed endpoint is not valid.
pub(super) async fn apply(lifecycle: &BrokerLifecycle) -> Result<(), String> {
    Endpoints::of_node(|key| lifecycle.services.config.properties.given(key)).listed()?;
    if lifecycle.services.config.properties.bucket_settings().next().is_none() {
        return Ok(());
    }
    let (services, (first, outcome)) = (Arc::clone(&lifecycle.services), oneshot::channel());
    lifecycle.tasks.spawn(lifecycle.stop.clone().run_until_cancelled_owned(async move { run(&services, first).await }));
    match timeout(START_WAIT, outcome).await {
        Ok(Ok(refusal)) => Err(refusal),
        Ok(Err(_)) | Err(_) => Ok(()),
    }
}

/// Sends a refusal of the first attempt to `first`, and otherwise drops it after that attempt.
async fn run(services: &Services, first: oneshot::Sender<String>) {
    let (mut first, mut backoff) = (Some(first), BACKOFF);
    loop {
        let index = services.next_image().index;
        match (attempt(services).await, first.take()) {
            (Ok(()), _) => break,
            (Err(Obstacle::NoBucket), first) => {
                if first.is_some() {
                    let keys = Vec::from_iter(services.config.properties.bucket_settings().map(|(key, _)| key));
                    warn!("{} has no effect until {BUCKET_URL_KEY} is set", keys.join(", "));
                }
                drop(first);
                services.reached(index + 1).await;
                continue;
            }
            (Err(Obstacle::Refused(error)), Some(first)) if !first.is_closed() => {
                // The start may stop waiting just now.
                if first.send(format!("{BUCKET_URL_KEY} is refused: {error}")).is_ok() {
                    return;
                }
            }
            (Err(Obstacle::Refused(error) | Obstacle::Failed(error)), _) => {
                // The cluster never had this bucket, so it is not fenced, and the error must not say so.
                services.report_duty(Duty::Settings, Err(BucketError::Unusable(error)));
            }
        }
        sleep(backoff.next(rand::random())).await;
    }
    services.report_duty(Duty::Settings, Ok(()));
}

enum Obstacle {
    /// Neither the cluster nor this node names a bucket.
    NoBucket,
    /// The configured bucket will not work without a change.
    Refused(String),
    Failed(String),
}

async fn attempt(services: &Services) -> Result<(), Obstacle> {
    let failed = |refusal: Refusal| Obstacle::Failed(refusal.message);
    let mut values = missing(services);
    if !values.is_empty() {
        let url = values.iter().find_map(|(key, url)| (*key == BUCKET_URL_KEY).then_some(*url));
        if url.is_none() && services.next_image().bucket_url().is_none() {
            return Err(Obstacle::NoBucket);
        }
        services.catch_up.require().await.map_err(failed)?;
        if let Some(url) = url.filter(|_| services.next_image().bucket_url().is_none()) {
            probe_if_new(services, url).await.map_err(failed)?.map_err(|error| match error {
                BucketError::Unavailable(_) => Obstacle::Failed(error.to_string()),
                _ => Obstacle::Refused(error.to_string()),
            })?;
        }
        // Another node may have set them meanwhile. A URL that has just been removed was not probed.
        let before = std::mem::replace(&mut values, missing(services));
        values.retain(|value| before.contains(value));
    }
    if !values.is_empty() {
        propose(services, &values).await.map_err(failed)?;
        let keys = Vec::from_iter(values.iter().map(|(key, _)| *key)).join(",");
        info!(keys, "the cluster has taken this node's bucket settings");
    }
    warn_of_differences(services);
    Ok(())
}

fn missing(services: &Services) -> Vec<(&'static str, &str)> {
    let image = services.next_image();
    let set = image.overrides(&ConfigScope::BrokerDefault);
    services.config.properties.bucket_settings().filter(|(key, _)| !set.contains_key(*key)).collect()
}

fn warn_of_differences(services: &Services) {
    let image = services.next_image();
    for (key, given) in services.config.properties.bucket_settings() {
        let Some(in_effect) = image.overrides(&ConfigScope::BrokerDefault).get(key) else { continue };
        let is_same = if key == BUCKET_URL_KEY { in_effect == given } else { in_effect.eq_ignore_ascii_case(given) };
        // The given value is not shown: a URL that was never checked may hold a secret.
        if !is_same {
            warn!(
                "{key} in this node's configuration has no effect, because the cluster has {in_effect}; to change that, \
                 run: thalweg cluster config set {key} VALUE"
            );
        }
    }
}

/// Above the time limit of a probe.
const START_WAIT: Duration = Duration::from_secs(30);
