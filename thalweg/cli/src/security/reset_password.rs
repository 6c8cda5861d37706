//! `thalweg security reset-password`: sets a password through the coordinators, for when no administrator can log in.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_common::text::shell_word;
use thalweg_proto::v1::alter_security_request::Change;
use thalweg_proto::v1::security_client::SecurityClient;
use thalweg_proto::v1::{AlterSecurityRequest, AlterUsers, DecoyKeyRecord, ScramCredentialRecord, UserChange};
use thalweg_security::scram::{Credential, Mechanism, random_salt, salted_password};

use crate::shared::connection::coordinators::{Connect, check_error, with_timeout};
use crate::shared::new_password::NewPassword;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub struct ResetPassword {
    #[command(flatten)]
    new: NewPassword,
    #[command(flatten)]
    connect: Connect,
}

impl ResetPassword {
    pub async fn run(self) -> Result<(), Failure> {
        self.new.check_name()?;
        let password = self.new.read_or_generate()?;
        let coordinators = self.connect.find().await.map_err(|failure| {
            failure.at("without a working login, name a coordinator with --coordinators HOST:PORT")
        })?;
        let credentials = Mechanism::ALL.map(|mechanism| self.credential(mechanism, &password)).into();
        // With the decoy key the cluster has had a user, so no node resets `admin` from its bootstrap file.
        let decoy_key = Some(DecoyKeyRecord { key: rand::random::<[u8; 32]>().to_vec().into() });
        let change = Change::AlterUsers(AlterUsers { users: vec![UserChange { credentials }], decoy_key });
        let alter = |channel| {
            let request = AlterSecurityRequest { change: Some(change.clone()) };
            async move { SecurityClient::new(channel).alter_security(with_timeout(request)).await }
        };
        let response = coordinators.call(alter).await?;
        check_error(response.error)?;
        response.results.into_iter().try_for_each(|result| check_error(result.error))?;
        note(&format!("set the password of user {}", shell_word(&self.new.name)));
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
        }
    }
}
