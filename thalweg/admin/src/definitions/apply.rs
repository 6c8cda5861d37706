//! Makes a plan with all its checks, and then its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_client::admin::Admin;
use thalweg_client::{Client, ClientError};
use thalweg_common::password_file::{outer_spaces_warning, password_in};
use thalweg_common::text::shell_word;
use thalweg_inspect::limit::LimitOrder;
use thalweg_model::ErrorCode;
use thalweg_proto::SECURITY_CHANGES_MAX;
use tokio::time::{Instant, sleep};

use super::current::Current;
use super::examine::Examiner;
use super::plan::{Difference, compare};
use super::requests::{Batch, Kind, batches, failures};
use super::step::{ChangeView, Step};
use super::{Definitions, Password, Topic, drift, refusal, rights};
use crate::configs::{ignored_warning, unit_warning};
use crate::failure::Failure;
use crate::{Notes, acl, user};

#[derive(Debug, Default)]
pub struct Options {
    pub prunes: bool,
    /// The users whose passwords are set although they exist.
    pub new_passwords: Vec<String>,
    /// Only a preview: the user need not have the rights for the changes, and no password is read.
    pub is_preview: bool,
}

pub struct Plan<'a> {
    /// One for each step.
    pub changes: Vec<ChangeView>,
    /// In a preview, what somebody has changed by hand and no step undoes, each with its remedy.
    pub drift: Vec<String>,
    pub notes: Notes,
    steps: Vec<Step>,
    passwords: BTreeMap<String, String>,
    client: &'a Client,
    wanted: &'a Definitions,
    current: Current,
    prunes: bool,
}

impl<'a> Plan<'a> {
    /// # Errors
    /// Every step that would fail, as far as the cluster can tell before the first.
    pub async fn new(client: &'a Client, wanted: &'a Definitions, options: &Options) -> Result<Plan<'a>, Failure> {
        let (current, prunes) = (Current::read(client, wanted).await?, options.prunes);
        let Difference { mut steps, mut errors, mut notes } = compare(wanted, &current, prunes);
        if !prunes && compare(wanted, &current, true).steps != steps {
            notes.push("the cluster has more than the files define; --prune would remove it".to_owned());
        }
        for name in &options.new_passwords {
            match wanted.users.get(name) {
                Some(Some(_)) => {
                    steps.extend(current.found.users.contains_key(name).then(|| Step::SetPassword(name.clone())))
                }
                Some(None) | None => errors.push(format!("the files name no password for user {}", shell_word(name))),
            }
        }
        let mut passwords = BTreeMap::new();
        let caller = if steps.is_empty() { None } else { thalweg_calls::caller(&client.admin()).await? };
        if let Some(caller) = &caller {
            rights::order(caller, &mut steps);
            errors.extend(rights::objections(caller, &current.found.acls, &steps, options.is_preview));
            errors.extend(rights::hidden(caller, &current.found.acls, &steps, wanted));
        } else if !steps.is_empty() {
            errors.push("the brokers are not Thalweg 0.7.0 or later; upgrade them".to_owned());
        }
        for step in steps.iter().filter(|_| !options.is_preview) {
            let (Step::CreateUser(name) | Step::SetPassword(name)) = step else { continue };
            match wanted.users.get(name).and_then(Option::as_ref).map(read_password) {
                Some(Ok(password)) => {
                    notes.extend(
                        outer_spaces_warning(&password).map(|warning| format!("{}: {warning}", step.subject())),
                    );
                    passwords.insert(name.clone(), password);
                }
                Some(Err(cause)) => errors.push(wanted.located(&step.subject(), &cause)),
                None => {}
            }
        }
        notes.extend(steps.iter().flat_map(warnings));
        let added = steps.iter().filter_map(|step| if let Step::AddAcl(acl) = step { Some(acl.clone()) } else { None });
        let added = Vec::from_iter(added);
        notes.extend(acl::unread_groups(&client.admin(), &added).await);

        let examiner = Examiner { client, wanted, current: &current, steps: &steps };
        errors.extend(examiner.refusals(options.is_preview).await?);
        if !errors.is_empty() {
            return Err(Failure::failed(refusal(&errors)));
        }
        let losses = match &caller {
            Some(caller) => examiner.losses(caller, &mut notes).await?,
            None => Vec::new(),
        };
        let changes = steps.iter().zip(losses).map(|(step, losses)| ChangeView { losses, ..step.view() }).collect();
        let mut drift = Vec::new();
        if options.is_preview {
            drift.extend(drift::acls(wanted, &current.found, &steps));
            drift.extend(drift::settings(client, wanted, &mut notes).await?);
        }
        Ok(Plan { changes, drift, notes, steps, passwords, client, wanted, current, prunes })
    }

    /// Makes the changes, and waits until the cluster shows them.
    ///
    /// # Errors
    /// The steps of one kind that fail. The others of that kind, and the earlier ones, stay made.
    pub async fn apply(&self) -> Result<(), Failure> {
        // Passwords come last, because a new connection of this command may need the old one.
        let (passwords, others): (Vec<_>, Vec<_>) =
            batches(&self.steps).into_iter().partition(|batch| batch.kind == Kind::SetPasswords);
        let made_count = self.make_all(&others, 0).await?;
        self.await_visible().await?;
        self.make_all(&passwords, made_count).await.map(drop)
    }

    /// After [`Plan::apply`], whatever its result: how to restore the topics that it has deleted.
    pub async fn ways_back(&self) -> Notes {
        let deletions = batches(&self.steps).into_iter().filter(|batch| batch.kind == Kind::DeleteTopics);
        let ids = deletions.flat_map(|batch| batch.names()).map(|name| self.current.topics[&name].id.to_string());
        crate::topic::deleted::ways_back(&self.client.admin(), &ids.collect()).await
    }

    /// Returns the new count of the steps that are made.
    async fn make_all(&self, batches: &[Batch<'_>], mut made_count: usize) -> Result<usize, Failure> {
        for batch in batches {
            let results = self.make(batch).await.unwrap_or_else(|failure| vec![Err(failure)]);
            made_count += results.iter().filter(|result| result.is_ok()).count();
            if let Some(first) = results.iter().position(Result::is_err) {
                let (total, subject) = (self.steps.len(), batch.steps[first].subject());
                let place = format!(
                    "stopped at {subject} after {made_count} of {total} changes, and another run continues with the rest"
                );
                Failure::all(results).map_err(|failure| failure.at(&place))?;
            }
        }
        Ok(made_count)
    }

    /// A result for each step, up to one that stops the rest. A step that a faster second run has made is no failure.
    async fn make(&self, batch: &Batch<'_>) -> Result<Vec<Result<(), Failure>>, Failure> {
        let admin = self.client.admin();
        Ok(match batch.kind {
            Kind::CreateTopics => failures(batch.create(&admin, false).await.into_iter().map(|result| match result {
                Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(()),
                result => result.map(drop),
            })),
            Kind::AddPartitions => self.grow(&admin, batch).await,
            Kind::ConfigureTopics | Kind::ConfigureCluster | Kind::ConfigureGroups => {
                batch.configure(self.client, false).await
            }
            Kind::SetQuotas => batch.set_quotas(&admin).await,
            Kind::SetLimits | Kind::DeleteLimits => change_limits(&admin, batch).await,
            Kind::AddAcls | Kind::DeleteAcls => change_acls(&admin, batch).await,
            Kind::CreateUsers | Kind::SetPasswords => {
                let names = batch.names();
                let passwords = names.iter().map(|name| Some((name.as_str(), self.passwords.get(name)?.as_str())));
                let passwords = Option::<Vec<_>>::from_iter(passwords);
                let passwords = passwords.ok_or_else(|| Failure::failed("a preview cannot be applied"))?;
                failures(admin.set_passwords(&passwords, user::DEFAULT_ITERATIONS).await?)
            }
            Kind::DeleteUsers => delete_users(&admin, &batch.names()).await?,
            Kind::DeleteTopics => self.delete_topics(&admin, &batch.names()).await?,
        })
    }

    async fn grow(&self, admin: &Admin, batch: &Batch<'_>) -> Vec<Result<(), Failure>> {
        let mut results = batch.grow(admin, false).await;
        if results.iter().any(Result::is_err) {
            let now = admin.topics().await.unwrap_or_default();
            for (name, result) in batch.names().iter().zip(&mut results) {
                if now.get(name).map(|topic| topic.partition_count()) == self.wanted.topics[name].partitions {
                    *result = Ok(());
                }
            }
        }
        results
    }

    /// Only the topics that the plan has shown, and no new ones of their names.
    async fn delete_topics(&self, admin: &Admin, names: &[String]) -> Result<Vec<Result<(), Failure>>, Failure> {
        let now = admin.topics().await?;
        let is_shown = |name: &String| now.get(name).map(|topic| topic.id == self.current.topics[name].id);
        let shown = Vec::from_iter(names.iter().filter(|name| is_shown(name) == Some(true)).map(String::as_str));
        let ids = Vec::from_iter(shown.iter().map(|name| (*name, self.current.topics[*name].id)));
        let mut deleted = BTreeMap::from_iter(shown.iter().copied().zip(admin.delete_topics_by_id(&ids).await));
        let results = names.iter().map(|name| match deleted.remove(name.as_str()) {
            None if is_shown(name).is_some() => {
                Err(Failure::failed(format!("topic {name} was deleted and created again meanwhile")))
            }
            None | Some(Ok(()) | Err(ClientError::UnknownTopic { .. })) => Ok(()),
            Some(Err(error)) => Err(error.into()),
        });
        Ok(results.collect())
    }

    /// Brokers learn of a change shortly after the coordinators. What others have changed meanwhile is not waited for.
    async fn await_visible(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + self.client.config().request_timeout;
        let made = BTreeSet::from_iter(self.steps.iter().map(Step::subject));
        loop {
            let left = compare(self.wanted, &Current::read(self.client, self.wanted).await?, self.prunes).steps;
            let Some(subject) = left.iter().map(Step::subject).find(|subject| made.contains(subject)) else {
                return Ok(());
            };
            if Instant::now() >= deadline {
                return Err(Failure::failed(format!(
                    "the cluster accepted every change, but {subject} still differs; plan again"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

async fn change_limits(admin: &Admin, batch: &Batch<'_>) -> Vec<Result<(), Failure>> {
    let orders = batch.steps.iter().zip(batch.names()).map(|(step, name)| match step {
        Step::SetLimit { after, .. } => LimitOrder::Set(after.clone()),
        _ => LimitOrder::Delete(name),
    });
    failures(thalweg_calls::change_limits(admin, &Vec::from_iter(orders)).await)
}

/// No request follows one that failed, because the order of the ACLs keeps each state between them harmless.
async fn change_acls(admin: &Admin, batch: &Batch<'_>) -> Vec<Result<(), Failure>> {
    let acls = Vec::from_iter(batch.steps.iter().filter_map(|step| match step {
        Step::AddAcl(acl) | Step::DeleteAcl(acl) => Some(acl.clone()),
        _ => None,
    }));
    let mut results = Vec::new();
    for some in acls.chunks(SECURITY_CHANGES_MAX) {
        let changed = match batch.kind == Kind::AddAcls {
            true => admin.create_acls(some).await.map_err(Failure::from),
            false => acl::delete(admin, some).await.map(drop),
        };
        if changed.is_err() {
            results.push(changed);
            break;
        }
        results.extend(some.iter().map(|_| Ok(())));
    }
    results
}

async fn delete_users(admin: &Admin, names: &[String]) -> Result<Vec<Result<(), Failure>>, Failure> {
    let (mut users, unwanted) = (admin.users().await?, BTreeSet::from_iter(names));
    users.retain(|user| unwanted.contains(&user.name));
    let mut deleted = BTreeMap::from_iter(users.iter().map(|user| &user.name).zip(admin.delete_users(&users).await));
    // The wait for the result finds a user that has lost only one of its credentials meanwhile.
    Ok(failures(names.iter().map(|name| match deleted.remove(name) {
        Some(Err(error)) if error.code() != Some(ErrorCode::ResourceNotFound) => Err(error),
        Some(_) | None => Ok(()),
    })))
}

fn warnings(step: &Step) -> Notes {
    match step {
        Step::CreateTopic(_, Topic { config, .. }) | Step::Configure { after: config, .. } => {
            let found =
                config.iter().flat_map(|(key, value)| [ignored_warning(key, value), unit_warning((key, value))]);
            found.flatten().map(|warning| format!("{}: {warning}", step.subject())).collect()
        }
        Step::SetPassword(_) => vec![format!("{}: {}", step.subject(), user::CLOSED_LATER)],
        Step::AddAcl(one) => acl::lockouts(std::slice::from_ref(one)),
        _ => Notes::new(),
    }
}

fn read_password(source: &Password) -> Result<String, String> {
    let password = match source {
        Password::File(path) => password_in(path)?,
        Password::Variable(name) => std::env::var(name).map_err(|_| UNSET_VARIABLE)?,
    };
    user::check_password(&password).map(|()| password).map_err(|failure| failure.message().to_owned())
}

/// Without the name, which may be the password itself.
const UNSET_VARIABLE: &str = "password-variable must name an environment variable that is set";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
