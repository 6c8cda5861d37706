//! `thalweg security revoke`: locks out the certificates of a broker or an admin.

use clap::{ArgGroup, Args};
use thalweg_admin::failure::Failure;
use thalweg_proto::v1::RevokeCertificates;
use thalweg_proto::v1::certificates_client::CertificatesClient;
use thalweg_proto::v1::revoke_certificates::Holder;

use crate::shared::confirm::Confirm;
use crate::shared::connection::coordinators::{Connect, check_error, with_timeout};
use crate::shared::output::note;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("holder").required(true))]
pub(crate) struct Revoke {
    /// The broker; its node stops. For a coordinator, use `thalweg coordinator remove`
    #[arg(long, group = "holder", value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker_id: Option<i32>,
    /// The admin's name
    #[arg(long, group = "holder", value_name = "NAME")]
    admin: Option<String>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connect: Connect,
}

impl Revoke {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let coordinators = self.connect.find().await?;
        let (name, holder) = match (self.broker_id, self.admin.unwrap_or_default()) {
            (Some(id), _) => (format!("broker {id}"), Holder::BrokerId(id)),
            (None, admin) => (format!("admin {admin}"), Holder::Admin(admin)),
        };
        note(&format!("Nodes will refuse every certificate issued to {name} so far, and close its connections."));
        self.confirm.ask()?;
        let revoke = |channel| {
            let request = RevokeCertificates { holder: Some(holder.clone()) };
            async move { CertificatesClient::new(channel).revoke(with_timeout(request)).await }
        };
        check_error(coordinators.call(revoke).await?.error)?;
        note("Revoked. For a new certificate, see `thalweg security issue --help`.");
        Ok(())
    }
}
