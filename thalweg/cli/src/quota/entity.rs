//! The options that name the user or client id of a quota.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::quota::entity_name;
use thalweg_client::admin::quota::QuotaEntity;

#[derive(Debug, Args)]
#[group(required = true)]
pub(super) struct Entity {
    /// This user; clients without a login are ANONYMOUS
    #[arg(long, value_name = "NAME", conflicts_with = "default_user")]
    user: Option<String>,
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
    pub(super) fn checked(&self) -> Result<QuotaEntity, Failure> {
        let entity = QuotaEntity {
            user: entity_name(self.user.clone(), self.default_user),
            client_id: entity_name(self.client_id.clone(), self.default_client_id),
        };
        entity.check().map_err(Failure::usage)?;
        Ok(entity)
    }
}
