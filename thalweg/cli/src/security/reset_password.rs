//! `thalweg security reset-password`: sets a password through the coordinators, for when no administrator can log in.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::user;
use thalweg_common::text::shell_word;
use thalweg_proto::LEVEL_OF_SAFE_DEFAULTS;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::alter_security_request::Change;
use thalweg_proto::v1::security_client::SecurityClient;
use thalweg_proto::v1::{
    AlterSecurityRequest, AlterUsers, DecoyKeyRecord, DescribeLevelsRequest, ScramCredentialRecord, UserChange,
};
use thalweg_security::scram::{Credential, Mechanism, random_salt, salted_password};

use crate::shared::connection::coordinators::{Connect, Coordinators, check_error, with_timeout};
use crate::shared::new_password::NewPassword;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct ResetPassword {
    #[command(flatten)]
    new: NewPassword,
    /// Close the user's open connections at once, and not after the brokers' grace
    #[arg(long)]
    close_connections: bool,
    #[command(flatten)]
    connect: Connect,
}

impl ResetPassword {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.new.check_name()?;
        let password = self.new.read_or_generate()?;
        let coordinators = self.connect.find().await.map_err(|failure| {
            failure.at("without a working login, name a coordinator with --coordinators HOST:PORT")
        })?;
        if self.close_connections {
            check_level(&coordinators).await?;
        }
        let credentials = Mechanism::ALL.map(|mechanism| self.credential(mechanism, &password)).into();
        // With the decoy key the cluster has had a user, so no node resets `admin` from its bootstrap file.
        let decoy_key = Some(DecoyKeyRecord { key: rand::random::<[u8; 32]>().to_vec().into() });
        let users = vec![UserChange { credentials, closes_connections: self.close_connections }];
        let change = Change::AlterUsers(AlterUsers { users, decoy_key });
        let alter = |channel| {
            let request = AlterSecurityRequest { change: Some(change.clone()) };
            async move { SecurityClient::new(channel).alter_security(with_timeout(request)).await }
        };
        let response = coordinators.call(alter).await?;
        check_error(response.error)?;
        response.results.into_iter().try_for_each(|result| check_error(result.error))?;
        note(&format!("set the password of user {}", shell_word(&self.new.name)));
        note(if self.close_connections { user::CLOSED_NOW } else { user::CLOSED_LATER });
        self.new.show_if_generated(&password)
    }

    fn credential(&self, mechanism: Mechanism, password: &str) -> ScramCredentialRecord {
        let (salt, iterations) = (random_salt(), self.new.iterations.into());
        let salted = salted_password(mechanism, password.as_bytes(), &salt, iterations);
        let credential = Credential::from_salted_password(mechanism, &salted, &salt, iterations);
        ScramCredentialRecord {
            user: self.new.name.clone(),
            mechanism: mechanism.code().into(),
            salt: credential.salt.into(),
            stored_key: credential.stored_key.into(),
            server_key: credential.server_key.into(),
            iterations,
            removed: false,
            login_epoch: if self.close_connections { rand::random_range(1..=u64::MAX) } else { 0 },
        }
    }
}

/// A coordinator of an earlier release would ignore the flag.
async fn check_level(coordinators: &Coordinators) -> Result<(), Failure> {
    let describe = |channel| async move {
        AdminClient::new(channel).describe_levels(with_timeout(DescribeLevelsRequest {})).await
    };
    if coordinators.call(describe).await?.level < LEVEL_OF_SAFE_DEFAULTS {
        return Err(Failure::failed(format!(
            "--close-connections needs feature level {LEVEL_OF_SAFE_DEFAULTS}; run `thalweg cluster upgrade finalize`, or \
             leave the flag out"
        )));
    }
    Ok(())
}
