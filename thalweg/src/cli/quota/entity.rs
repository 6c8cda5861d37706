//! The options that name the user or client id of a quota.

use clap::Args;
use thalweg_client::admin::quota::{EntityName, QuotaEntity};

use crate::admin::failure::Failure;

#[derive(Debug, Args)]
#[group(required = true)]
pub struct Entity {
    /// This user; clients without a login are ANONYMOUS
    #[arg(long, value_name = "NAME", conflicts_with = "default_user")]
    pub user: Option<String>,
    /// Each user that has no quota of its own
    #[arg(long)]
    default_user: bool,
    /// Clients with this client.id
    #[arg(long, value_name = "ID", conflicts_with = "default_client_id")]
    client_id: Option<String>,
    /// Each client id that has no quota of its own
    #[arg(long)]
    default_client_id: bool,
}

impl Entity {
    pub fn checked(&self) -> Result<QuotaEntity, Failure> {
        let name = |name: &Option<String>, is_default: bool| {
            name.clone().map(EntityName::Named).or(is_default.then_some(EntityName::Default))
        };
        let entity = QuotaEntity {
            user: name(&self.user, self.default_user),
            client_id: name(&self.client_id, self.default_client_id),
        };
        entity.check().map_err(Failure::usage)?;
        Ok(entity)
    }
}

pub const DEFAULT: &str = "<default>";
