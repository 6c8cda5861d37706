//! The identity in a certificate. Roles are URI names such as `thalweg://broker/1`.

use std::fmt;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

/// The holder of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// The common name. It grants nothing between nodes.
    pub name: String,
    pub roles: Vec<Role>,
    /// When the holder got its first certificate, in Unix time. Renewals keep it, so that a revocation covers them.
    pub enrolled_at_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    Broker(i32),
    Coordinator(u64),
    Admin(String),
}

/// What a certificate states. Parsing verifies nothing.
#[derive(Clone, Debug)]
pub struct Claims {
    pub subject: Subject,
    /// DNS names and IP addresses.
    pub hosts: Vec<String>,
    pub not_before: SystemTime,
    pub not_after: SystemTime,
    /// It states a time of enrollment, as the certificates that we issue do.
    pub has_enrollment: bool,
}

impl Subject {
    pub fn node(broker: Option<i32>, coordinator: Option<u64>) -> Subject {
        let roles: Vec<Role> = broker.map(Role::Broker).into_iter().chain(coordinator.map(Role::Coordinator)).collect();
        let name = roles.first().map_or_else(|| "node".to_owned(), |role| role.to_string().replace('/', "-"));
        Subject { roles, ..Subject::client(&name) }
    }

    pub fn admin(name: &str) -> Subject {
        Subject { roles: vec![Role::Admin(name.to_owned())], ..Subject::client(name) }
    }

    /// A Kafka client, which has no role.
    pub fn client(name: &str) -> Subject {
        Subject { name: name.to_owned(), roles: Vec::new(), enrolled_at_ms: unix_ms(now()) }
    }

    pub fn broker(&self) -> Option<i32> {
        self.roles.iter().find_map(|role| if let Role::Broker(id) = role { Some(*id) } else { None })
    }

    pub fn coordinator(&self) -> Option<u64> {
        self.roles.iter().find_map(|role| if let Role::Coordinator(id) = role { Some(*id) } else { None })
    }

    pub fn is_admin(&self) -> bool {
        self.roles.iter().any(|role| matches!(role, Role::Admin(_)))
    }

    pub(crate) fn uris(&self) -> impl Iterator<Item = String> {
        let enrolled = (!self.roles.is_empty()).then(|| format!("{SCHEME}enrolled/{}", self.enrolled_at_ms));
        self.roles.iter().map(|role| format!("{SCHEME}{role}")).chain(enrolled)
    }

    /// Ignores a URI that is not ours or is malformed.
    fn add_uri(&mut self, uri: &str) {
        match uri.strip_prefix(SCHEME).and_then(|path| path.split_once('/')) {
            Some(("broker", id)) => self.roles.extend(id.parse().ok().filter(|id| *id >= 0).map(Role::Broker)),
            Some(("coordinator", id)) => self.roles.extend(id.parse().ok().filter(|id| *id > 0).map(Role::Coordinator)),
            Some(("admin", name)) if is_admin_name(name) => self.roles.push(Role::Admin(name.to_owned())),
            Some(("enrolled", time)) => self.enrolled_at_ms = time.parse().unwrap_or(self.enrolled_at_ms),
            _ => {}
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.roles.is_empty() {
            return write!(f, "\"{}\" (no role)", self.name.escape_debug());
        }
        f.write_str(&self.roles.iter().map(Role::to_string).collect::<Vec<_>>().join("+"))
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Role::Broker(id) => write!(f, "broker/{id}"),
            Role::Coordinator(id) => write!(f, "coordinator/{id}"),
            Role::Admin(name) => write!(f, "admin/{name}"),
        }
    }
}

impl Claims {
    /// `None` if `der` is not an X.509 certificate.
    pub fn parse(der: &[u8]) -> Option<Claims> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let time = |time: ASN1Time| UNIX_EPOCH + Duration::from_secs(time.timestamp().max(0).unsigned_abs());
        let (not_before, not_after) = (time(certificate.validity().not_before), time(certificate.validity().not_after));
        let name = certificate.subject().iter_common_name().find_map(|name| name.as_str().ok()).unwrap_or_default();
        let mut subject = Subject { name: name.to_owned(), roles: Vec::new(), enrolled_at_ms: unix_ms(not_before) };
        let (mut hosts, mut has_enrollment) = (Vec::new(), false);
        for name in certificate.subject_alternative_name().ok()?.iter().flat_map(|names| &names.value.general_names) {
            match *name {
                GeneralName::URI(uri) => {
                    has_enrollment |= uri.starts_with("thalweg://enrolled/");
                    subject.add_uri(uri);
                }
                GeneralName::DNSName(host) => hosts.push(host.to_owned()),
                GeneralName::IPAddress(bytes) => hosts.extend(ip_address(bytes).map(|address| address.to_string())),
                _ => {}
            }
        }
        Some(Claims { subject, hosts, not_before, not_after, has_enrollment })
    }

    /// The time at which `third_count` thirds of the validity have passed.
    pub fn after_thirds(&self, third_count: u32) -> SystemTime {
        self.not_before + self.not_after.duration_since(self.not_before).unwrap_or_default() / 3 * third_count
    }
}

/// The time by which certificates are dated. rustls checks them against the system's clock, so no other can be used.
pub fn now() -> SystemTime {
    time::OffsetDateTime::now_utc().into()
}

/// See [`ADMIN_NAME_RULE`].
pub fn is_admin_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c))
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

fn unix_ms(time: SystemTime) -> i64 {
    i64::try_from(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

pub const ADMIN_NAME_RULE: &str = "an admin's name has 1 to 64 letters, digits, '.', '_', '-' and '@'";
const SCHEME: &str = "thalweg://";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_well_formed_uris_grant_a_role() {
        let mut subject = Subject::client("broker-1");
        for path in ["broker/-1", "broker/", "broker/1/2", "coordinator/0", "admin/", "admin/a\nb", "admin", "root/1"] {
            subject.add_uri(&format!("thalweg://{path}"));
        }
        subject.add_uri("spiffe://broker/1");
        subject.add_uri("thalweg://broker/0");
        assert_eq!(subject.roles, [Role::Broker(0)]);
    }
}
