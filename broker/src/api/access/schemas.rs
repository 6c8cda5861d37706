//! Authorization of the schema registry's requests. A subject follows the ACLs of its topic.

use std::net::IpAddr;
use std::sync::Arc;

use thalweg_model::acl::{CLUSTER_NAME, ResourceType};
use thalweg_model::audit::shortened;
use thalweg_security::scram::Mechanism;
use tracing::info;

use super::table::{Action, Row};
use crate::api::caller::Caller;
use crate::api::services::Services;
use crate::config::security::{authenticates, has_configured_user};
use crate::config::{ListenerConfig, Properties, authorizer};
use crate::machine::api::authorizer::{Groups, Query};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaOperation {
    Read,
    Register,
    Delete,
    Configure,
}

/// The permissions of one authenticated principal at one address.
pub struct SchemaAccess {
    services: Arc<Services>,
    principal: String,
    groups: Groups,
    host: IpAddr,
}

impl SchemaAccess {
    /// The name of the registry's listener in the audit log.
    pub(crate) const LISTENER: &str = "schema-registry";

    /// Whether a broker with these settings has logins or ACLs.
    pub fn is_needed(properties: &Properties, listeners: &[ListenerConfig]) -> bool {
        authorizer::is_enabled(properties) || has_logins(properties, listeners)
    }

    /// Whether the broker may yet be refused for lack of an authorizer setting. The registry refuses all callers
    /// meanwhile.
    pub fn is_undecided(services: &Services) -> bool {
        let image = services.next_image();
        let is_admitted = |id| image.brokers.contains_key(&id) && !image.authorizers.contains(&id);
        authorizer::stated(&services.config.properties).is_none() && !services.registered_id().is_some_and(is_admitted)
    }

    pub(crate) fn new(services: Arc<Services>, principal: String, groups: Groups, host: IpAddr) -> SchemaAccess {
        SchemaAccess { services, principal, groups, host: host.to_canonical() }
    }

    /// For a user whose access token the web console has checked.
    pub fn of_console_token(services: Arc<Services>, user: &str, groups: Groups, host: IpAddr) -> SchemaAccess {
        SchemaAccess::new(services, Caller::new(Some(user), true).principal, groups, host)
    }

    /// For a user whose password the web console has checked, or for its visitor without a login.
    ///
    /// # Errors
    /// The cluster needs a login, or the user was deleted.
    pub fn of_console(services: Arc<Services>, user: Option<&str>, host: IpAddr) -> Result<SchemaAccess, String> {
        let image = services.next_image();
        let exists = |user| Mechanism::ALL.into_iter().any(|one| image.scram_credential(user, one).is_some());
        match user {
            Some(user) if !exists(user) && !has_configured_user(&services.config, user) => {
                return Err(format!("the user {user} no longer exists"));
            }
            None if has_logins(&services.config.properties, &services.config.listeners) => {
                return Err("schemas need a login on this cluster; give the console a listener with SASL".to_owned());
            }
            Some(_) | None => {}
        }
        Ok(SchemaAccess::new(Arc::clone(&services), Caller::new(user, true).principal, Groups::default(), host))
    }

    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// `subject` is `None` for the whole registry.
    pub fn allows(&self, operation: SchemaOperation, subject: Option<&str>) -> bool {
        self.services.authorizer.decide(&self.services.next_image(), self.query(operation, subject)).is_allowed()
    }

    /// For a caller on a Kafka listener.
    pub(crate) fn may_read(services: &Services, caller: &Caller, host: IpAddr, subject: &str) -> bool {
        let Caller { principal, groups, .. } = caller;
        let query =
            SchemaAccess::query_of(principal, groups, host.to_canonical(), SchemaOperation::Read, Some(subject));
        services.authorizer.decide(&services.next_image(), query).is_allowed()
    }

    /// Audits a denial, and returns the missing permission. That names no topic, because the client may only have given an id.
    pub fn deny(&self, operation: SchemaOperation, subject: Option<&str>) -> String {
        let (services, query) = (&self.services, self.query(operation, subject));
        let Query { principal, host, operation, resource_type, name, .. } = query;
        services.metrics.authorization_denials.inc();
        if let Some(skipped_count) = services.denial_limit.admit(services.clock.mono()) {
            let reason = services.authorizer.decide(&services.next_image(), query).to_string();
            let (listener, resource, subject) = (SchemaAccess::LISTENER, shortened(name), subject.map(shortened));
            info!(
                target: "audit", event = "denied", principal, peer = %host, %listener, %operation, %resource_type, resource,
                subject, reason, skipped_count
            );
        }
        let resource = if subject.is_some() { "the subject's topic" } else { "the cluster" };
        format!("{principal:.64} needs {operation} on {resource}")
    }

    fn query<'a>(&'a self, operation: SchemaOperation, subject: Option<&'a str>) -> Query<'a> {
        SchemaAccess::query_of(&self.principal, &self.groups, self.host, operation, subject)
    }

    fn query_of<'a>(
        principal: &'a str,
        groups: &'a Groups,
        host: IpAddr,
        operation: SchemaOperation,
        subject: Option<&'a str>,
    ) -> Query<'a> {
        let verb = match (operation, subject) {
            (SchemaOperation::Read, None) => "read-registry",
            (_, None) => "configure-registry",
            (SchemaOperation::Read, Some(_)) => "read",
            (SchemaOperation::Register, Some(_)) => "register",
            (SchemaOperation::Delete, Some(_)) => "delete",
            (SchemaOperation::Configure, Some(_)) => "configure",
        };
        let (resource_type, operation) = Row::of(Action::Schemas(verb)).expect("each verb has a row").needs[0];
        let name = subject.filter(|_| resource_type == ResourceType::Topic).map_or(CLUSTER_NAME, topic_of);
        Query { principal, groups, host, operation, resource_type, name }
    }
}

fn has_logins(properties: &Properties, listeners: &[ListenerConfig]) -> bool {
    listeners.iter().any(|listener| authenticates(properties, &listener.name))
}

fn topic_of(subject: &str) -> &str {
    let topic = subject.strip_suffix("-key").or_else(|| subject.strip_suffix("-value"));
    topic.filter(|topic| !topic.is_empty()).unwrap_or(subject)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_loses_one_suffix() {
        let subjects = ["t-key", "t-value", "t-key-value", "com.example.Order", "-key", "t-values"];
        assert_eq!(subjects.map(topic_of), ["t", "t", "t-key", "com.example.Order", "-key", "t-values"]);
    }
}
