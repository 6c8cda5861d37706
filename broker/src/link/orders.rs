//! Carries out an operator's orders about links. A new source or login is tried before the registries change.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_client::{Client, ClientConfig};
use thalweg_inspect::link::{CreatedLink, Held, LinkChanges, LinkLogin, LinkOrder, LinkSettings, Missing};
use thalweg_model::{ErrorCode, Refusal, TopicId};
use thalweg_proto::v1::link_change::Kind;
use thalweg_proto::v1::{LinkPromotion, LinkRecord, LinkRemoval, LinkUpdate, LinkedTopicNames, TopicRewind};
use thalweg_wire::re2::{Alphabet, translate};
use tokio::time::timeout;

use super::report::summary;
use super::{Links, failback, follow, old_formats, schemas, source};
use crate::cluster::link_client;
use crate::cluster::rpc::kafka_code;
use crate::config::Advertised;
use crate::machine::link::follow::{Local, Selection};

pub(crate) async fn carry_out(links: &Arc<Links>, subject: &str) -> Result<Value, Refusal> {
    // The parser's message could quote a secret.
    let order =
        serde_json::from_str(subject).map_err(|_| invalid("this order about a link is unknown or malformed"))?;
    links.manager.catch_up.require().await?;
    let (name, kind) = match order {
        LinkOrder::Create { name, settings, login, is_dry_run, is_reversed, source_link } => {
            let (login, theirs) = (login.filter(is_needed), source_link.map(|settings| record_of(*settings)));
            return Ok(json!(create(links, name, settings, login, is_dry_run, is_reversed, theirs).await?));
        }
        LinkOrder::Update { name, changes, login } => {
            return Ok(json!(summary(&update(links, &name, changes, login).await?)));
        }
        LinkOrder::StoreLogin { link_id, login_version, login } => {
            let link = link_with_login(links, &link_id, login_version)?;
            return store_login(links, &link, &login).await.map(|()| json!({}));
        }
        LinkOrder::Promote { name, topics, force } => (name, Kind::Promote(LinkPromotion { names: topics, force })),
        LinkOrder::CancelPromotion { name, topics } => {
            (name, Kind::CancelPromotion(LinkedTopicNames { names: topics }))
        }
        LinkOrder::Retry { name, topics } => (name, Kind::Retry(LinkedTopicNames { names: topics })),
        LinkOrder::Hold { name, topics, groups, source_link } => {
            let (link, theirs) = (find(links, &name)?, source_link.map(|settings| record_of(*settings)));
            for hold in failback::holds(&links.manager, &link, theirs.as_ref(), &topics, groups).map_err(invalid)? {
                change(links, &link, hold).await?;
            }
            return Ok(json!(Held { keeps_configs: true }));
        }
        LinkOrder::Rewind { name, topic_id, partitions } => {
            (name, Kind::Rewind(failback::rewind(TopicId(topic_id), &partitions)))
        }
        LinkOrder::Discard { name, topic_id, partitions } => {
            let rewind = failback::rewind(TopicId(topic_id), &partitions);
            (name, Kind::Rewind(TopicRewind { deletes_topic: true, ..rewind }))
        }
        LinkOrder::Delete { name } => (name, Kind::Remove(LinkRemoval {})),
    };
    change(links, &*find(links, &name)?, kind).await.map(|()| json!({}))
}

async fn create(
    links: &Arc<Links>,
    name: String,
    settings: LinkSettings,
    login: Option<LinkLogin>,
    is_dry_run: bool,
    is_reversed: bool,
    source_link: Option<LinkRecord>,
) -> Result<CreatedLink, Refusal> {
    if find(links, &name).is_ok() && !(is_reversed && is_dry_run) {
        return Err(Refusal::new(
            ErrorCode::DuplicateResource,
            format!("link '{name}' exists already; see `thalweg link status {name}`"),
        ));
    }
    let mut link = checked(LinkRecord {
        link_id: rand::random::<[u8; 16]>().to_vec().into(),
        name,
        has_login: login.is_some(),
        is_reversing: is_reversed,
        ..record_of(settings)
    })?;
    let source_link = source_link.filter(|_| link.is_standby);
    schemas::check_settings(&link).map_err(invalid)?;
    let source = try_source(&link, login.as_ref()).await?;
    link.source_cluster_id = source.metadata().cluster_id.clone().unwrap_or_default();
    if link.source_cluster_id.is_empty() {
        return Err(invalid("the source has no cluster id, so a link could not tell it from another cluster"));
    }
    if link.source_cluster_id == *links.manager.image().cluster_id {
        let (address, id) = (link.bootstrap.join(","), &link.source_cluster_id);
        return Err(invalid(format!(
            "the source at {address} has this cluster's own id, {id}; a cluster cannot link to itself"
        )));
    }
    let plan = timeout(PLAN_TIMEOUT, follow::plan(links, &source, &link, is_reversed, source_link.as_ref())).await;
    let mut plan = plan.map_err(|_| silent(&link, PLAN_TIMEOUT))?.map_err(invalid)?;
    plan.warnings.extend(old_formats::warnings(&source, &link.source_cluster_id, &plan.topics).await);
    let schemas = schemas::plan(links, &link, &source, login.as_ref(), &plan.topics).await.map_err(invalid)?;
    plan.missing.extend(schemas.missing.iter().map(|one| Missing { warning: one.clone(), topic: String::new() }));
    plan.schemas = schemas.summary;
    plan.warnings.extend(schemas.missing.into_iter().chain(schemas.warnings));
    if !is_dry_run {
        change(links, &link, Kind::Create(link.clone())).await?;
    }
    let stored = links.manager.image().link(&link.link_id).map(|stored| summary(stored));
    Ok(CreatedLink { link: stored.unwrap_or_else(|| summary(&link)), plan })
}

async fn update(
    links: &Arc<Links>,
    name: &str,
    changes: LinkChanges,
    login: Option<LinkLogin>,
) -> Result<LinkRecord, Refusal> {
    let before = LinkRecord::clone(&*find(links, name)?);
    let kept = before.clone();
    let is_finished = Local::of(Arc::clone(&links.manager.next_image()), Arc::new(before.clone())).is_finished();
    let is_reversed = changes.is_reversed;
    let mut after = checked(LinkRecord {
        bootstrap: changes.bootstrap.unwrap_or(kept.bootstrap),
        topics: changes.topics.unwrap_or(kept.topics),
        excluded_topics: changes.excluded_topics.unwrap_or(kept.excluded_topics),
        groups: changes.groups.unwrap_or(kept.groups),
        copies_acls: changes.copies_acls.unwrap_or(kept.copies_acls),
        copies_wide_acls: changes
            .copies_wide_acls
            .unwrap_or(kept.copies_wide_acls && changes.copies_acls != Some(false)),
        copies_quotas: changes.copies_quotas.unwrap_or(kept.copies_quotas),
        follows_trims: changes.follows_trims.unwrap_or(kept.follows_trims),
        skips_schemas: changes.skips_schemas.unwrap_or(kept.skips_schemas),
        schema_registry_url: changes.schema_registry_url.unwrap_or(kept.schema_registry_url),
        // A pause from before the promotion would keep the new standby from copying.
        is_paused: changes.is_paused.unwrap_or(kept.is_paused && !(is_reversed && is_finished)),
        is_standby: changes.is_standby.unwrap_or(kept.is_standby || is_reversed),
        is_reversing: kept.is_reversing || (is_reversed && is_finished),
        ..kept
    })?;
    schemas::check_settings(&after).map_err(invalid)?;
    let selection = |link: &LinkRecord| LinkSettings { bootstrap: Vec::new(), ..summary(link).settings };
    if selection(&after) != selection(&before) && is_finished && !after.is_reversing {
        return Err(invalid(format!(
            "all topics of link '{name}' are promoted, so it copies nothing more; create another link"
        )));
    }
    let has_registry = !after.schema_registry_url.is_empty();
    let has_moved = after.bootstrap != before.bootstrap
        || (has_registry && after.schema_registry_url != before.schema_registry_url);
    // Otherwise an operator who does not know the password could have it sent to any address.
    if has_moved && before.has_login && login.is_none() {
        return Err(invalid("a stored login is never sent to a new address; give --source-config again"));
    }
    if has_moved || login.is_some() {
        let login = login.filter(is_needed);
        let source = try_source(&after, login.as_ref()).await?;
        source::check_cluster_id(&after, source.metadata().cluster_id.as_deref()).map_err(invalid)?;
        if has_registry {
            schemas::plan(links, &after, &source, login.as_ref(), &[]).await.map_err(invalid)?;
        }
        // An unchanged login keeps its version, so that brokers which are down keep theirs.
        if links.login(&before).await.as_ref() != Ok(&login) {
            (after.has_login, after.login_version) = (login.is_some(), before.login_version.wrapping_add(1));
        }
    }
    let update = LinkUpdate { before: Some(before), after: Some(after.clone()) };
    change(links, &after, Kind::Update(Box::new(update))).await.map(|()| after)
}

pub(super) fn link_with_login(links: &Links, link_id: &str, version: u32) -> Result<Arc<LinkRecord>, Refusal> {
    let is_meant =
        |link: &&Arc<LinkRecord>| link.has_login && link.login_version == version && summary(link).id == link_id;
    let link = links.manager.image().links().find(is_meant).cloned();
    link.ok_or_else(|| invalid("the link or its login was replaced meanwhile"))
}

pub(super) async fn store_login(links: &Links, link: &LinkRecord, login: &LinkLogin) -> Result<(), Refusal> {
    let stored = links.logins.store(link, login).await;
    stored.map_err(|error| {
        Refusal::new(ErrorCode::KafkaStorageError, format!("no log directory takes the login: {error}"))
    })
}

fn record_of(settings: LinkSettings) -> LinkRecord {
    LinkRecord {
        bootstrap: settings.bootstrap,
        topics: settings.topics,
        excluded_topics: settings.excluded_topics,
        groups: settings.groups,
        copies_acls: settings.copies_acls,
        copies_wide_acls: settings.copies_wide_acls,
        copies_quotas: settings.copies_quotas,
        follows_trims: settings.follows_trims,
        skips_schemas: settings.skips_schemas,
        schema_registry_url: settings.schema_registry_url,
        is_standby: settings.is_standby,
        ..LinkRecord::default()
    }
}

/// Gives addresses their default port.
fn checked(mut link: LinkRecord) -> Result<LinkRecord, Refusal> {
    link.bootstrap = ClientConfig::new(&link.bootstrap.join(",")).bootstrap;
    link.check_settings().map_err(invalid)?;
    if link.copies_wide_acls && !link.copies_acls {
        return Err(invalid("--wide-acls needs --acls=true"));
    }
    link.bootstrap.iter().try_for_each(|address| address.parse::<Advertised>().map(drop)).map_err(invalid)?;
    let topics = link.topics.iter().chain(&link.excluded_topics).map(|pattern| (pattern, Alphabet::Ascii));
    for (pattern, alphabet) in topics.chain(link.groups.iter().map(|pattern| (pattern, Alphabet::Unicode))) {
        if translate(pattern, alphabet).is_none_or(|translated| regex::bytes::Regex::new(&translated).is_err()) {
            return Err(invalid(format!("'{pattern:.200}' is not a regular expression; '.*' matches any text")));
        }
    }
    Selection::of(&link).map_err(invalid)?;
    Ok(link)
}

async fn try_source(link: &LinkRecord, login: Option<&LinkLogin>) -> Result<Client, Refusal> {
    let connected = timeout(CONNECT_TIMEOUT, source::connect(&link.name, &link.bootstrap, login)).await;
    connected.map_err(|_| silent(link, CONNECT_TIMEOUT))?.map_err(invalid)
}

async fn change(links: &Links, link: &LinkRecord, kind: Kind) -> Result<(), Refusal> {
    let results = link_client::change(&links.manager, &link.link_id, kind).await;
    results.map(drop).map_err(|refusal| Refusal::new(kafka_code(Some(&refusal)), refusal.message))
}

fn find(links: &Links, name: &str) -> Result<Arc<LinkRecord>, Refusal> {
    let found = links.manager.image().links().find(|link| link.name == name).cloned();
    found.ok_or_else(|| {
        Refusal::new(ErrorCode::ResourceNotFound, format!("link '{name:.100}' does not exist; see `thalweg link list`"))
    })
}

fn is_needed(login: &LinkLogin) -> bool {
    login.uses_tls || login.mechanism.is_some() || login.registry.is_some()
}

fn silent(link: &LinkRecord, waited: Duration) -> Refusal {
    invalid(format!("the source at {} did not answer within {} s", link.bootstrap.join(","), waited.as_secs()))
}

fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message)
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const PLAN_TIMEOUT: Duration = Duration::from_secs(120);
