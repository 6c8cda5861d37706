//! The routes `txn/*`.

use serde_json::json;
use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_admin::txn::{ListingView, TransactionDetails};

use crate::call::{Call, Reply};
use crate::error::{ApiError, Result};

pub(super) async fn list(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let listed = call.admin().transactions().await.map_err(Failure::from)?;
    Ok(call.command("txn/list", None).reply_list(listed.iter().map(ListingView::of), Notes::new()))
}

pub(super) async fn describe(call: &mut Call) -> Result<Reply> {
    let id = call.parameters.required("id")?;
    call.parameters.finish()?;
    if id.is_empty() {
        return Err(ApiError::invalid("a value is required for '<TRANSACTIONAL_ID>...' but none was supplied"));
    }
    let admin = call.admin();
    let cluster = admin.cluster().await.map_err(Failure::from)?;
    let details = TransactionDetails::fetch(&admin, &cluster, &id, &call.commands()).await?;
    Ok(call.command("txn/describe", Some(&id)).reply(json!([details.view()]), Notes::new()))
}
