//! The routes `cluster/*`.

use serde_json::json;

use super::live_brokers;
use crate::admin::health::examine;
use crate::admin::health::quorum::survey_quorum;
use crate::admin::{Notes, figures};
use crate::console::call::{Call, Reply};
use crate::console::error::Result;

pub async fn health(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let found = examine(&call.admin(), &call.commands()).await?;
    Ok(call.command("cluster/health", None).reply(found.to_json(), Notes::new()))
}

pub async fn brokers(call: &mut Call) -> Result<Reply> {
    let (cluster, mut notes) = (live_brokers(call).await?, Notes::new());
    let data = figures::brokers(&call.admin(), &cluster, &mut notes).await?;
    Ok(call.command("broker/list", None).reply(data, notes))
}

pub async fn coordinators(call: &mut Call) -> Result<Reply> {
    let (admin, cluster) = (call.admin(), live_brokers(call).await?);
    // The survey would report a denial as a lost quorum.
    admin.explain_any_broker().await?;
    Ok(call.command("coordinator/list", None).reply(json!(survey_quorum(&admin, &cluster).await), Notes::new()))
}

pub async fn throughput(call: &mut Call) -> Result<Reply> {
    let (cluster, mut notes) = (live_brokers(call).await?, Notes::new());
    let data = json!(figures::throughput(&call.admin(), &cluster, &mut notes).await?);
    Ok(Reply { data, command: None, notes })
}
