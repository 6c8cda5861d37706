//! `thalweg acl explain`.

use std::net::IpAddr;

use clap::Args;
use serde_json::json;
use thalweg_admin::acl::{NO_RESOURCE, check_operation, principal};
use thalweg_admin::failure::Failure;
use thalweg_client::admin::AccessRequest;
use thalweg_common::text::printable;
use thalweg_model::acl::{GROUP_PREFIX, Operation};

use super::options::Resources;
use crate::shared::connection::Connection;
use crate::shared::output::{self, Output};

#[derive(Debug, Args)]
pub(crate) struct Explain {
    /// Such as User:alice or alice
    #[arg(long, value_parser = principal)]
    principal: String,
    /// A group in the user's access token, such as Group:shop or shop; repeatable
    #[arg(long, value_name = "GROUP", value_parser = group_name)]
    member_of: Vec<String>,
    #[command(flatten)]
    resources: Resources,
    /// Such as read, write or describe
    #[arg(long)]
    operation: Operation,
    /// The client's IP address; by default this machine's, as the broker sees it
    #[arg(long)]
    host: Option<IpAddr>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    output: Output,
}

impl Explain {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Explain { principal, member_of, operation, host, .. } = self;
        let [(resource_type, name)] = self.resources.all()[..] else { return Err(Failure::usage(NO_RESOURCE)) };
        if operation == Operation::All {
            return Err(Failure::usage("no request needs All; name one operation, such as read"));
        }
        check_operation(resource_type, operation).map_err(Failure::usage)?;
        let groups = if member_of.is_empty() { String::new() } else { format!(" in {}", member_of.join(", ")) };
        let question = format!("{operation} on {resource_type} \"{name}\" for {principal}{groups}");
        let request = AccessRequest {
            principal,
            host,
            operation: operation.code(),
            resource_type: resource_type.code(),
            name: name.to_owned(),
        };
        let report = self.connection.open().await?.admin().explain_access_of_member(&request, &member_of).await?;
        if self.output.format.is_data() {
            output::print_value(self.output.format, &json!(report))?;
        } else {
            let verdict = if report.allowed { "allowed" } else { "denied" };
            let lines = [format!("{verdict}: {question} from {}", report.host), format!("reason: {}", report.reason)];
            lines.iter().try_for_each(|line| output::print_line(&printable(line)))?;
        }
        if report.allowed { Ok(()) } else { Err(Failure::failed("the operation is denied")) }
    }
}

fn group_name(text: &str) -> Result<String, String> {
    let name = text.strip_prefix(GROUP_PREFIX).unwrap_or(text);
    principal(&format!("{GROUP_PREFIX}{name}")).map(|_| name.to_owned())
}
