//! Client quotas: the clients that one applies to, and what it limits (KIP-13, KIP-55, KIP-124).

use std::fmt;

/// The clients that a quota applies to. At least one part is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    /// Without `User:`. `None`: all users share the quota.
    pub user: Option<EntityName>,
    /// `None`: all client ids share the quota.
    pub client_id: Option<EntityName>,
}

/// A user or a client id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntityName {
    /// Each name that has no quota of its own gets this one separately.
    Default,
    Named(String),
}

/// What a quota limits, on each broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKey {
    /// Bytes of produce requests per second.
    ProducerByteRate,
    /// Bytes of fetch responses per second.
    ConsumerByteRate,
    /// Time spent on requests, in percent of one thread.
    RequestPercentage,
}

impl QuotaEntity {
    pub const USER: &str = "user";
    pub const CLIENT_ID: &str = "client-id";

    /// From Kafka's pairs of entity type and name, in which no name means the default.
    ///
    /// # Errors
    /// A type is not supported or occurs twice.
    pub fn from_parts<'a>(parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>) -> Result<QuotaEntity, String> {
        let mut entity = QuotaEntity::default();
        for (entity_type, name) in parts {
            let part = match entity_type {
                QuotaEntity::USER => &mut entity.user,
                QuotaEntity::CLIENT_ID => &mut entity.client_id,
                "ip" => {
                    return Err("an ip has only one quota, the setting max.connection.creation.rate.per.ip".to_owned());
                }
                other => return Err(format!("unknown entity type '{other:.64}'; use user or client-id")),
            };
            if part.replace(name.map_or(EntityName::Default, |name| EntityName::Named(name.to_owned()))).is_some() {
                return Err(format!("the entity names {entity_type} twice"));
            }
        }
        Ok(entity)
    }

    /// The inverse of [`QuotaEntity::from_parts`].
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let parts = [(QuotaEntity::USER, &self.user), (QuotaEntity::CLIENT_ID, &self.client_id)];
        parts.into_iter().filter_map(|(entity_type, name)| Some((entity_type, name.as_ref()?.name())))
    }

    /// # Errors
    /// The entity is empty, or a name is empty or too long.
    pub fn check(&self) -> Result<(), String> {
        if self.parts().next().is_none() {
            return Err("a quota needs a user, a client id or both".to_owned());
        }
        if self.parts().filter_map(|(_, name)| name).any(|name| !(1..=NAME_BYTES_MAX).contains(&name.len())) {
            return Err(format!("the user and client id of a quota have 1 to {NAME_BYTES_MAX} bytes"));
        }
        Ok(())
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.parts().map(|(entity_type, name)| match name {
            Some(name) => format!("{entity_type} {name}"),
            None => format!("the default {entity_type}"),
        });
        f.write_str(&parts.collect::<Vec<_>>().join(" and "))
    }
}

impl EntityName {
    /// `None` for the default.
    pub fn name(&self) -> Option<&str> {
        match self {
            EntityName::Default => None,
            EntityName::Named(name) => Some(name),
        }
    }
}

impl QuotaKey {
    pub const ALL: [QuotaKey; 3] =
        [QuotaKey::ProducerByteRate, QuotaKey::ConsumerByteRate, QuotaKey::RequestPercentage];

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            QuotaKey::ProducerByteRate => "producer_byte_rate",
            QuotaKey::ConsumerByteRate => "consumer_byte_rate",
            QuotaKey::RequestPercentage => "request_percentage",
        }
    }

    pub fn from_name(name: &str) -> Option<QuotaKey> {
        QuotaKey::ALL.into_iter().find(|key| key.name() == name)
    }

    /// # Errors
    /// The value is not a finite number above 0, or a byte rate is not whole.
    pub fn check(self, value: f64) -> Result<(), String> {
        if !value.is_finite() || value <= 0.0 {
            return Err(format!("{} must be a number above 0", self.name()));
        }
        if self != QuotaKey::RequestPercentage && (value.fract() != 0.0 || value > i64::MAX as f64) {
            return Err(format!("{} must be a whole number of at most {}", self.name(), i64::MAX));
        }
        Ok(())
    }
}

/// Decides what a stored command does, so changing it needs a new level.
const NAME_BYTES_MAX: usize = 512;
