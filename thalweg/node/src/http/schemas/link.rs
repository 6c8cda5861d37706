//! Connects the broker's links to the registry. Neither crate knows the other (docs/internals/decisions/0014).

use futures_util::future::BoxFuture;
use serde_json::Value;
use thalweg_broker::{LinkedRegistry, SchemaFollower, SchemaPass, SchemaReport, SubjectUse};
use thalweg_inspect::link::RegistryLogin;
use thalweg_schema_registry::client::{Client, Options};
use thalweg_schema_registry::{Registry, link};
use thalweg_security::Secret;
use thalweg_security::stores::ClientStores;

pub(super) struct ForLinks(pub Registry);

impl LinkedRegistry for ForLinks {
    fn answer<'a>(
        &'a self,
        question: String,
        may_read: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> BoxFuture<'a, Result<Value, String>> {
        Box::pin(link::answer(&self.0, question, may_read))
    }

    fn follower(&self, outside: Option<RegistryLogin>) -> Result<Box<dyn SchemaFollower>, String> {
        Ok(Box::new(Follower(link::Follower::new(self.0.clone(), outside.map(client).transpose()?))))
    }
}

fn client(login: RegistryLogin) -> Result<Client, String> {
    let RegistryLogin { url, ca_pem, identity_pem, accepts_any_name, cipher_suites, user, password } = login;
    let mut options = Options::default();
    options.login = user.map(|user| (user, Secret::new(password)));
    if ca_pem.is_some() || identity_pem.is_some() || cipher_suites.is_some() {
        let stores = ClientStores::from_pem(ca_pem.as_deref(), identity_pem.as_deref(), accepts_any_name);
        let tls = ClientStores { cipher_suites, ..stores }.config();
        options.tls = Some(tls.map_err(|error| error.to_string())?);
    }
    Client::new(&url, options).map_err(|error| error.to_string())
}

struct Follower(link::Follower);

impl SchemaFollower for Follower {
    fn pass(&mut self, pass: SchemaPass) -> BoxFuture<'_, Result<Option<SchemaReport>, String>> {
        let SchemaPass { ask, subjects, is_dry_run, must_be_fresh } = pass;
        let subjects = move || -> link::UseOf {
            let use_of = subjects();
            Box::new(move |subject: &str| match use_of(subject) {
                SubjectUse::Copied => link::SubjectUse::Copied,
                SubjectUse::Shared => link::SubjectUse::Shared,
                SubjectUse::Contested => link::SubjectUse::Contested,
                SubjectUse::Unneeded => link::SubjectUse::Unneeded,
                SubjectUse::Local => link::SubjectUse::Local,
            })
        };
        let pass = link::Pass { ask, subjects: Box::new(subjects), is_dry_run, must_be_fresh };
        Box::pin(async move {
            Ok(self.0.pass(pass).await?.map(|link::Report { present_count, pending_count, missing, notes, unread }| {
                SchemaReport { present_count, pending_count, missing, notes, unread }
            }))
        })
    }
}
