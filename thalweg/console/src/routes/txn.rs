//! The routes `txn/*`.

use serde_json::json;
use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_admin::txn::{TransactionDetails, listing_json};

use crate::call::{Call, Reply};
use crate::error::{ApiError, Result};

pub async fn list(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let listed = call.admin().transactions().await.map_err(Failure::from)?;
    Ok(call.command("txn/list", None).reply(listed.iter().map(listing_json).collect(), Notes::new()))
}

pub async fn describe(call: &mut Call) -> Result<Reply> {
    let id = call.parameters.required("id")?;
    call.parameters.finish()?;
    if id.is_empty() {
        return Err(ApiError::invalid("a value is required for '<TRANSACTIONAL_ID>...' but none was supplied"));
    }
    let admin = call.admin();
    let cluster = admin.cluster().await.map_err(Failure::from)?;
    let details = TransactionDetails::fetch(&admin, &cluster, &id, &call.commands()).await?;
    Ok(call.command("txn/describe", Some(&id)).reply(json!([details.to_json()]), Notes::new()))
}
