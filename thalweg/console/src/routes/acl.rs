//! The routes `acl/*`.

use thalweg_admin::Notes;
use thalweg_admin::acl::{self, Selection};
use thalweg_admin::failure::Failure;
use thalweg_model::acl::{AclFilter, CLUSTER_NAME, Operation, ResourceType};

use super::flags;
use crate::call::{Call, Reply};
use crate::command_line::CommandLine;
use crate::error::{ApiError, Result};

pub(super) async fn list(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let listed = call.admin().acls(&AclFilter::default()).await.map_err(Failure::from)?;
    Ok(call.command("acl/list", None).reply_list(listed.iter().map(acl::AclView::of), Notes::new()))
}

pub(super) async fn add(call: &mut Call) -> Result<Reply> {
    let ((selection, line), mut notes) = (read_selection(call, "acl/add")?, Notes::new());
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    let acls = selection.new_acls().map_err(ApiError::invalid)?;
    notes.extend(acl::lockouts(&acls));
    notes.extend(acl::unread_groups(&call.admin(), &acls).await);
    if is_dry_run {
        check_authorizer(call).await?;
    } else {
        call.admin().create_acls(&acls).await.map_err(Failure::from)?;
        notes.push(format!("added {} ACL(s)", acls.len()));
    }
    Ok(line.reply_list(acls.iter().map(acl::AclView::of), notes))
}

async fn check_authorizer(call: &Call) -> Result<()> {
    let filter = AclFilter { resource_type: Some(ResourceType::Cluster), ..AclFilter::default() };
    Ok(call.admin().acls(&filter).await.map(drop).map_err(Failure::from)?)
}

pub(super) async fn delete(call: &mut Call) -> Result<Reply> {
    let ((selection, line), mut notes) = (read_selection(call, "acl/delete")?, Notes::new());
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    selection.check_limited()?;
    let acls = selection.find_to_delete(&call.admin(), &call.commands()).await?;
    if !is_dry_run {
        notes.push(format!("deleted {} ACL(s)", acl::delete(&call.admin(), &acls).await?));
    }
    Ok(line.reply_list(acls.iter().map(acl::AclView::of), notes))
}

fn read_selection(call: &mut Call, verb: &'static str) -> Result<(Selection, CommandLine)> {
    let mut line = call.command(verb, None);
    let parameters = &mut call.parameters;
    let principal = flags::optional("--principal <PRINCIPAL>", &parameters.list("principal")?, acl::principal)?;
    line.option("--principal", &principal);
    let mut resources = Vec::new();
    for (kind, flag, names) in [
        (ResourceType::Topic, "--topic", parameters.list("topic")?),
        (ResourceType::Group, "--group", parameters.list("group")?),
        (ResourceType::TransactionalId, "--transactional-id", parameters.list("transactional_id")?),
    ] {
        line.option(flag, &names);
        resources.extend(names.into_iter().map(|name| (kind, name)));
    }
    let is_cluster = parameters.switch("cluster")?;
    resources.extend(is_cluster.then(|| (ResourceType::Cluster, CLUSTER_NAME.to_owned())));
    let selection = Selection {
        principal,
        resources,
        prefixed: parameters.switch("prefixed")?,
        operation: flags::values("--operation <OPERATION>", &parameters.list("operation")?, str::parse::<Operation>)?,
        producer: parameters.switch("producer")?,
        consumer: parameters.switch("consumer")?,
        host: parameters.text("host")?,
        deny: parameters.switch("deny")?,
    };
    check_combination(&selection)?;
    line.switch("--cluster", is_cluster);
    line.switch("--prefixed", selection.prefixed);
    line.option("--operation", &selection.operation);
    line.switch("--producer", selection.producer);
    line.switch("--consumer", selection.consumer);
    line.option("--host", &selection.host);
    line.switch("--deny", selection.deny);
    Ok((selection, line))
}

/// The rules that the parser of the command applies.
fn check_combination(selection: &Selection) -> Result<()> {
    let has = |wanted| selection.resources.iter().any(|(kind, _)| *kind == wanted);
    let is_preset = selection.producer || selection.consumer;
    if selection.prefixed && has(ResourceType::Cluster) {
        Err(flags::conflict("--prefixed", "--cluster"))
    } else if is_preset && !selection.operation.is_empty() {
        Err(flags::conflict(if selection.producer { "--producer" } else { "--consumer" }, "--operation <OPERATION>"))
    } else if is_preset && !has(ResourceType::Topic) {
        Err(flags::missing("--topic <TOPIC>"))
    } else if selection.consumer && !has(ResourceType::Group) {
        Err(flags::missing("--group <GROUP>"))
    } else {
        Ok(())
    }
}
