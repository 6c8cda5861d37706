//! The routes `user/*` and `acl/*`.

use thalweg_model::acl::AclFilter;

use crate::admin::failure::Failure;
use crate::admin::{Notes, acl, user};
use crate::console::call::{Call, Reply};
use crate::console::error::Result;

pub async fn users(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let listed = call.admin().users().await.map_err(Failure::from)?;
    Ok(call.command("user/list", None).reply(listed.iter().map(user::to_json).collect(), Notes::new()))
}

pub async fn acls(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let listed = call.admin().acls(&AclFilter::default()).await.map_err(Failure::from)?;
    Ok(call.command("acl/list", None).reply(listed.iter().map(acl::to_json).collect(), Notes::new()))
}
