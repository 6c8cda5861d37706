//! `kafka-configs` for users and clients: quotas and SCRAM passwords.

use thalweg_admin::configs::key_and_value;
use thalweg_admin::failure::Failure;
use thalweg_admin::{quota, user};
use thalweg_client::ScramMechanism;
use thalweg_client::admin::quota::{EntityName, QuotaEntity, QuotaKey};
use thalweg_client::admin::{Admin, ConfigChange};
use thalweg_common::text::printable;

use super::{Entity, Kind};
use crate::kafka_scripts::print_line;
use crate::shared::output::note;
use crate::topic::console::java_double;

pub(super) async fn describe(admin: &Admin, entities: &[Entity]) -> Result<(), Failure> {
    // A quota has a part for exactly the kinds that were asked for.
    let is_wanted = |kind: Kind, part: &Option<EntityName>| match entities.iter().find(|(asked, _)| *asked == kind) {
        Some((_, name)) => part.is_some() && (name.is_none() || name == part),
        None => part.is_none(),
    };
    for (entity, limits) in admin.quotas().await? {
        if is_wanted(Kind::Users, &entity.user) && is_wanted(Kind::Clients, &entity.client_id) {
            let parts = [("user-principal", entity.user), ("client-id", entity.client_id)];
            let parts = parts.into_iter().filter_map(|(noun, name)| {
                Some(name?.name().map_or_else(|| format!("the default {noun}"), |name| format!("{noun} '{name}'")))
            });
            let mut limits =
                Vec::from_iter(limits.iter().map(|(key, value)| format!("{}={}", key.name(), java_double(*value))));
            limits.sort();
            let entity = printable(&Vec::from_iter(parts).join(", "));
            print_line(&format!("Quota configs for {entity} are {}", limits.join(", ")))?;
        }
    }

    if !matches!(entities, [(Kind::Users, None | Some(EntityName::Named(_)))]) {
        return Ok(());
    }
    for user in admin.users().await? {
        if is_wanted(Kind::Users, &Some(EntityName::Named(user.name.clone()))) {
            let credentials =
                user.credentials.iter().map(|(kind, count)| format!("{}=iterations={count}", kind.name()));
            let credentials = Vec::from_iter(credentials).join(", ");
            let name = printable(&user.name);
            print_line(&format!("SCRAM credential configs for user-principal '{name}' are {credentials}"))?;
        }
    }
    Ok(())
}

pub(super) async fn alter(admin: &Admin, entities: &[Entity], changes: &[ConfigChange]) -> Result<(), Failure> {
    let (mut limits, mut passwords) = (Vec::new(), Vec::new());
    for change in changes {
        let (key, value) = key_and_value(change);
        let value = matches!(change, ConfigChange::Set(..)).then_some(value);
        match (QuotaKey::from_name(key), ScramMechanism::from_name(key)) {
            (Some(quota), _) => {
                let number = value.map(str::parse::<f64>).transpose();
                limits.push((quota, number.map_err(|_| Failure::usage(format!("{key} is a number")))?));
            }
            (None, Some(mechanism)) => passwords.push((mechanism, value.map(credential).transpose()?)),
            (None, None) => {
                let known =
                    [&QuotaKey::ALL.map(QuotaKey::name)[..], &ScramMechanism::ALL.map(ScramMechanism::name)].concat();
                return Err(Failure::usage(format!(
                    "{key} is not supported; users and clients have {}",
                    known.join(", ")
                )));
            }
        }
    }

    if passwords.is_empty() {
        let part = |kind: Kind| entities.iter().find(|(asked, _)| *asked == kind).and_then(|(_, name)| name.clone());
        let entity = QuotaEntity { user: part(Kind::Users), client_id: part(Kind::Clients) };
        if limits.iter().any(|(_, value)| value.is_some()) {
            quota::check_new(&entity)?;
        }
        quota::alter(admin, &entity, &limits).await?.iter().for_each(|line| note(line));
        return Ok(());
    }

    let ([(Kind::Users, Some(EntityName::Named(name)))], true) = (entities, limits.is_empty()) else {
        return Err(Failure::usage("a SCRAM password belongs to one named user; change quotas in a separate call"));
    };
    for (mechanism, credential) in passwords {
        match credential {
            Some((iterations, password)) => {
                user::check_name(name)?;
                admin.set_password_for(&[mechanism], name, password, iterations).await?;
            }
            None => admin.delete_password_for(mechanism, name).await?,
        }
    }
    Ok(())
}

/// The parts of `[iterations=N,]password=TEXT`. The error does not quote `text`.
fn credential(text: &str) -> Result<(u16, &str), Failure> {
    let invalid = || {
        Failure::usage(
            "write a credential as SCRAM-SHA-256=[password=TEXT] or SCRAM-SHA-256=[iterations=8192,password=TEXT]",
        )
    };
    let (iterations, rest) = match text.strip_prefix("iterations=").and_then(|rest| rest.split_once(',')) {
        Some(("-1", rest)) => (user::DEFAULT_ITERATIONS, rest),
        Some((count, rest)) => (count.parse().map_err(|_| invalid())?, rest),
        None => (user::DEFAULT_ITERATIONS, text),
    };
    let password = rest.strip_prefix("password=").ok_or_else(invalid)?;
    user::check_password(password)?;
    Ok((iterations, password))
}
