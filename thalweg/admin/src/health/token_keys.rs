//! Judges the keys with which brokers check access tokens, for health and before a restart.

use thalweg_common::text::printable;
use thalweg_common::time::span;
use thalweg_inspect::obstacles::TokenKeys;
use thalweg_model::NodeId;

use super::Fault;
use super::obstacles::Survey;

/// `None` while the keys are renewed.
pub(super) fn describe(id: NodeId, keys: &TokenKeys) -> Option<Fault> {
    let (listener, cause) = (printable(&keys.listener), printable(keys.failure.as_ref()?));
    let (state, caution) = match keys.age_ms {
        None => ("so it admits no access token".to_owned(), ""),
        Some(age_ms) => {
            let caution = if keys.outlast_restart { "" } else { "; a restart before then loses the keys" };
            (format!("and uses keys that are {} old", span(age_ms)), caution)
        }
    };
    Some(Fault {
        problem: format!("broker {id} cannot load the JWKS of listener {listener}, {state}: {cause}"),
        remedy: format!(
            "make sasl.oauthbearer.jwks.endpoint.url work again, and the broker recovers by itself{caution}"
        ),
    })
}

/// Why a restart of `id` would lock out the clients with access tokens that it admits now.
pub(crate) fn restart_reason(survey: &Survey, id: NodeId) -> Option<String> {
    let all = || survey.reports.values().flat_map(|report| report.token_keys.iter().flatten());
    let endangered = match &survey.reports.get(&id)?.token_keys {
        Some(own) => own.iter().filter(|keys| keys.age_ms.is_some() && !keys.outlast_restart).find(|keys| {
            // It may not have tried a download since the outage began.
            all().any(|other| other.listener == keys.listener && other.failure.is_some())
        }),
        // An earlier release stores no keys, and an upgraded broker has found none.
        None => all().find(|keys| keys.age_ms.is_none()),
    }?;
    Some(format!(
        "the JWKS of listener {} cannot be loaded, and this broker has no usable copy on disk; \
         restart it now only to correct its OAuth settings",
        printable(&endangered.listener)
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_restart_is_refused_only_if_it_would_lose_keys_that_cannot_be_loaded_again() {
        let keys = |age_ms: Option<i64>, failure: Option<&str>, outlast_restart: bool| json!({"token_keys": [{"age_ms": age_ms, "failure": failure, "outlast_restart": outlast_restart}]});
        let (stored, unstored) = (keys(Some(1), Some("503"), true), keys(Some(1), Some("503"), false));
        let (renewed, keyless) = (keys(Some(1), None, false), keys(None, Some("503"), false));
        let (earlier_release, without_oauth) = (json!({}), json!({"token_keys": []}));

        for (own, other, is_refused) in [
            (&stored, &keyless, false),
            (&unstored, &renewed, true),
            (&renewed, &renewed, false),
            (&renewed, &keyless, true),
            (&keyless, &keyless, false),
            (&earlier_release, &keyless, true),
            (&earlier_release, &renewed, false),
            (&without_oauth, &keyless, false),
        ] {
            let report = |document: &Value| serde_json::from_value(document.clone()).unwrap();
            let survey =
                Survey { reports: [(NodeId(1), report(own)), (NodeId(2), report(other))].into(), ..Survey::default() };
            assert_eq!(restart_reason(&survey, NodeId(1)).is_some(), is_refused, "{own} beside {other}");
        }
    }
}
