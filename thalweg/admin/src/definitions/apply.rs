//! Has the cluster validate a plan, finds its losses, and makes its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use thalweg_client::admin::quota::QuotaKey;
use thalweg_client::admin::{Admin, ConfigChange, ConfigResource, TopicCreated};
use thalweg_client::{Client, ClientError, NewTopic};
use thalweg_common::password_file::{outer_spaces_warning, password_in};
use thalweg_common::text::shell_word;
use thalweg_model::ErrorCode;
use thalweg_model::acl::{Acl, ResourceType};
use thalweg_proto::SECURITY_CHANGES_MAX;
use tokio::time::{Instant, sleep};

use super::current::Current;
use super::plan::{Difference, compare};
use super::step::{ChangeView, Step, config_changes};
use super::{Definitions, Password, Settings, Topic, refusal, rights};
use crate::commands::Commands;
use crate::configs::{ignored_warning, unit_warning};
use crate::failure::{Failure, FailureKind, is_denial};
use crate::topic::losses::{self, LossView};
use crate::{Notes, acl, broker, limit, user};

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
        if !steps.is_empty() {
            match thalweg_calls::caller(&client.admin()).await? {
                Some(caller) => {
                    rights::order(&caller, &mut steps);
                    let objections = rights::objections(&caller, &current.found.acls, &steps, options.is_preview);
                    errors.extend(objections);
                    errors.extend(rights::hidden(&caller, &current.found.acls, &steps, wanted));
                }
                None => errors.push("the brokers are not Thalweg 0.7.0 or later; upgrade them".to_owned()),
            }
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

        let mut plan = Plan { changes: Vec::new(), notes, steps, passwords, client, wanted, current, prunes };
        let examined = stream::iter(&plan.steps).map(|step| plan.examine(step, options.is_preview));
        let examined: Vec<_> = examined.buffered(REQUESTS_AT_ONCE).collect().await;
        for (step, result) in plan.steps.iter().zip(examined) {
            match result {
                Ok(losses) => plan.changes.push(ChangeView { losses, ..step.view() }),
                Err(failure) if failure.kind() == FailureKind::NoCluster => return Err(failure),
                Err(failure) => errors.push(wanted.located(&culprit(step), failure.message())),
            }
        }
        if errors.is_empty() { Ok(plan) } else { Err(Failure::failed(refusal(&errors))) }
    }

    /// Validates a step, and returns its losses.
    async fn examine(&self, step: &Step, is_preview: bool) -> Result<Vec<LossView>, Failure> {
        let client = self.client;
        match self.validate(step).await {
            Err(failure) if is_preview && failure.error_code().is_some_and(is_denial) => {}
            // The planner has checked the topic against the new limits.
            Err(failure) if failure.error_code() == Some(ErrorCode::PolicyViolation) && self.changes_limit_of(step) => {
            }
            result => result?,
        }
        match step {
            Step::Configure { resource: ConfigResource::Topic(name), before, after } => {
                losses::of_alteration(client, name, &config_changes(before, after)).await
            }
            Step::Configure { resource: ConfigResource::AllBrokers, before, after } => {
                losses::of_defaults(client, None, &config_changes(before, after)).await
            }
            Step::DeleteTopic(name) => Ok(vec![losses::of_deletion(client, &self.current.topics[name]).await?]),
            Step::AddPartitions { topic, .. } => {
                let description =
                    format!("Topic {topic} cannot shrink again. Keys that move to another partition lose their order.");
                Ok(vec![LossView { topics: vec![topic.clone()], description, ..LossView::default() }])
            }
            _ => Ok(Vec::new()),
        }
    }

    async fn validate(&self, step: &Step) -> Result<(), Failure> {
        let admin = self.client.admin();
        match step {
            // Only the cluster knows its default number of replicas, and it does not know the new limits yet.
            Step::CreateTopic(name, topic) => {
                let Some(count) = create(&admin, name, topic, true).await?.replication_factor else { return Ok(()) };
                let limits = self.wanted.limits.values().filter(|_| topic.replicas.is_none());
                for limit in limits.filter(|limit| limit.prefixes.iter().any(|prefix| name.starts_with(prefix))) {
                    if let Some(least) = limit.min_replicas.filter(|least| i32::from(count) < i32::from(*least)) {
                        return Err(Failure::failed(format!(
                            "topic {name} would get {count} replicas, and needs at least {least} under limit {}",
                            limit.name
                        )));
                    }
                }
            }
            Step::AddPartitions { topic, after, .. } => admin.request_partitions(topic, *after, true).await?,
            Step::Configure { resource, before, after } => {
                configure(self.client, resource, before, after, true).await?
            }
            Step::DeleteTopic(name) => {
                let rights = thalweg_calls::rights(&admin, ResourceType::Topic, std::slice::from_ref(name)).await?;
                if rights.iter().any(|rights| rights.get("delete") == Some(&false)) {
                    let failure = Failure::failed(format!("topic {name}: deleting it needs Delete on it"));
                    return Err(failure.with_error_code(ErrorCode::TopicAuthorizationFailed));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn changes_limit_of(&self, step: &Step) -> bool {
        let (Step::CreateTopic(name, _) | Step::AddPartitions { topic: name, .. }) = step else { return false };
        let mut changed = self
            .steps
            .iter()
            .map_while(|step| if let Step::SetLimit { before, .. } = step { Some(before) } else { None })
            .flatten();
        changed.any(|limit| limit.prefixes.iter().any(|prefix| name.starts_with(prefix)))
    }

    /// Makes the changes, and waits until the cluster shows them.
    ///
    /// # Errors
    /// The first step that fails. Those before it stay made.
    pub async fn apply(&self) -> Result<(), Failure> {
        let admin = self.client.admin();
        let is_batch = |one: &Step, next: &Step| {
            matches!((one, next), (Step::AddAcl(_), Step::AddAcl(_)) | (Step::DeleteAcl(_), Step::DeleteAcl(_)))
        };
        let mut made_count = 0;
        for steps in self.steps.chunk_by(is_batch).flat_map(|steps| steps.chunks(SECURITY_CHANGES_MAX)) {
            match self.make(&admin, steps).await {
                Err(failure) if !self.is_made(&steps[0]).await => {
                    return Err(self.stopped(made_count, &steps[0], failure));
                }
                Ok(()) | Err(_) => {}
            }
            made_count += steps.iter().filter(|step| !matches!(step, Step::SetPassword(_))).count();
        }
        self.await_visible().await?;
        // These come last, because a new connection of this command may need the old password.
        for step in &self.steps {
            if let Step::SetPassword(name) = step {
                self.set_password(&admin, name).await.map_err(|failure| self.stopped(made_count, step, failure))?;
                made_count += 1;
            }
        }
        Ok(())
    }

    /// Whether a step that failed is no longer needed, as when a second run was faster.
    async fn is_made(&self, step: &Step) -> bool {
        let admin = self.client.admin();
        match step {
            Step::CreateTopic(name, _) => {
                let validated = create(&admin, name, &Topic::default(), true).await;
                validated.is_err_and(|error| error.code() == Some(ErrorCode::TopicAlreadyExists))
            }
            Step::AddPartitions { topic, after, .. } => {
                admin.topic(topic).await.is_ok_and(|now| now.partition_count() == *after)
            }
            Step::DeleteLimit(name) => {
                limit::list(&admin).await.is_ok_and(|all| all.iter().all(|one| one.limit.name != *name))
            }
            _ => false,
        }
    }

    fn stopped(&self, made_count: usize, step: &Step, failure: Failure) -> Failure {
        let (total, subject) = (self.steps.len(), step.subject());
        failure.at(&format!(
            "stopped at {subject} after {made_count} of {total} changes, and another run continues with the rest"
        ))
    }

    /// `steps` are one step, or ACLs that are all added or all deleted.
    async fn make(&self, admin: &Admin, steps: &[Step]) -> Result<(), Failure> {
        let acls = || -> Vec<Acl> {
            let acl = |step: &Step| {
                if let Step::AddAcl(acl) | Step::DeleteAcl(acl) = step { Some(acl.clone()) } else { None }
            };
            steps.iter().filter_map(acl).collect()
        };
        match &steps[0] {
            Step::CreateTopic(name, topic) => _ = create(admin, name, topic, false).await?,
            Step::Configure { resource, before, after } => {
                configure(self.client, resource, before, after, false).await?
            }
            Step::SetLimit { after, .. } => drop(limit::set(admin, after).await?),
            Step::AddPartitions { topic, after, .. } => admin.add_partitions(topic, *after).await?,
            Step::SetQuota { entity, after, .. } => {
                admin.alter_quota(entity, &QuotaKey::ALL.map(|key| (key, after.get(&key).copied()))).await?
            }
            Step::AddAcl(_) => admin.create_acls(&acls()).await?,
            Step::CreateUser(name) => self.set_password(admin, name).await?,
            Step::SetPassword(_) => {}
            Step::DeleteAcl(_) => drop(acl::delete(admin, &acls()).await?),
            Step::DeleteUser(name) => drop(admin.delete_user(name).await?),
            Step::DeleteTopic(name) => match admin.topic(name).await {
                Err(ClientError::UnknownTopic { .. }) => {}
                Ok(now) if now.id == self.current.topics[name].id => match admin.delete_topic(name).await {
                    Err(ClientError::UnknownTopic { .. }) => {}
                    deleted => deleted?,
                },
                Ok(_) => return Err(Failure::failed("it was deleted and created again meanwhile")),
                Err(error) => return Err(error.into()),
            },
            Step::DeleteLimit(name) => drop(limit::delete(admin, name, &Commands::default()).await?),
        }
        Ok(())
    }

    async fn set_password(&self, admin: &Admin, name: &str) -> Result<(), Failure> {
        let password = self.passwords.get(name).ok_or_else(|| Failure::failed("a preview cannot be applied"))?;
        Ok(admin.set_password(name, password, user::DEFAULT_ITERATIONS).await?)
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

async fn create(admin: &Admin, name: &str, topic: &Topic, validate_only: bool) -> Result<TopicCreated, ClientError> {
    let topic = NewTopic {
        partition_count: topic.partitions,
        replication_factor: topic.replicas,
        configs: topic.config.clone(),
        validate_only,
        ..NewTopic::new(name)
    };
    admin.create_topic(&topic).await
}

async fn configure(
    client: &Client,
    resource: &ConfigResource,
    before: &Settings,
    after: &Settings,
    validate_only: bool,
) -> Result<(), Failure> {
    let changes = config_changes(before, after);
    if matches!(resource, ConfigResource::AllBrokers) {
        broker::config::change(client, None, &changes, validate_only).await?;
    } else {
        client.admin().alter_configs(resource, &changes, validate_only).await?;
    }
    Ok(())
}

/// The setting that a refused step gives a new value, if there is only one, and else the step's subject.
fn culprit(step: &Step) -> String {
    let Step::Configure { before, after, .. } = step else { return step.subject() };
    match config_changes(before, after).as_slice() {
        [ConfigChange::Set(key, _)] => format!("{} {key}", step.subject()),
        _ => step.subject(),
    }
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
const REQUESTS_AT_ONCE: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
