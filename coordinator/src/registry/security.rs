//! ACLs and users. The limits here decide what a command does, so changing one needs a new level.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::ErrorCode;
use thalweg_model::acl::{Acl, AclFilter, Operation, PatternFilter, PatternType};
use thalweg_proto::SECURITY_CHANGES_MAX;
use thalweg_proto::v1::alter_security_request::Change;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    self, AclRecord, AlterSecurityRequest, AlterUsers, DecoyKeyRecord, KafkaError, QuotaRecord, Record,
    ScramCredentialRecord, SecurityResult,
};

use super::outcome::Outcome;
use super::quotas::Quotas;
use super::state::{ReplayError, State};
use super::{error, limits};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Security {
    acls: BTreeSet<Acl>,
    /// By user and mechanism.
    credentials: BTreeMap<(String, i32), ScramCredentialRecord>,
    pub decoy_key: Option<DecoyKeyRecord>,
    pub quotas: Quotas,
}

type Decided = Result<(Vec<SecurityResult>, Vec<Kind>), KafkaError>;

impl State {
    /// What the request would store.
    pub(crate) fn security_records(&self, request: &AlterSecurityRequest) -> Vec<Record> {
        self.security.decide(request).1
    }

    /// The stored value of the quota that the record names.
    pub(crate) fn quota(&self, named: &QuotaRecord) -> Option<f64> {
        self.security.quotas.value(named)
    }
}

impl Security {
    pub(super) fn replay_acl(&mut self, record: &AclRecord) -> Result<(), ReplayError> {
        let acl = record.to_acl().ok_or(ReplayError::UnknownKind)?;
        if record.removed {
            self.acls.remove(&acl);
        } else {
            self.acls.insert(acl);
        }
        Ok(())
    }

    pub(super) fn replay_credential(&mut self, record: &ScramCredentialRecord) {
        if record.removed {
            self.credentials.remove(&key(record));
        } else {
            self.credentials.insert(key(record), record.clone());
        }
    }

    pub(super) fn has_acl(&self, acl: &Acl) -> bool {
        self.acls.contains(acl)
    }

    pub(super) fn has_acls(&self) -> bool {
        !self.acls.is_empty()
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Kind> {
        let Security { acls, credentials, decoy_key, quotas } = self;
        let acls = acls.iter().map(|acl| Kind::Acl(acl.into()));
        acls.chain(credentials.values().cloned().map(Kind::ScramCredential))
            .chain(decoy_key.clone().map(Kind::DecoyKey))
            .chain(quotas.records())
    }

    pub(super) fn decide(&self, request: &AlterSecurityRequest) -> (Outcome, Vec<Record>) {
        let decided = check_count(change_count(request)).and_then(|()| match &request.change {
            Some(Change::CreateAcls(change)) => self.create_acls(&change.acls),
            Some(Change::DeleteAcls(change)) => self.delete_acls(&change.filters),
            Some(Change::AlterUsers(change)) => self.alter_users(change),
            Some(Change::AlterQuotas(change)) => Ok((Vec::new(), self.quotas.alter(&change.quotas)?)),
            None => Err(error(ErrorCode::InvalidRequest, "no request")),
        });
        match decided {
            Ok((results, kinds)) => {
                (Outcome::AlteredSecurity(results), kinds.into_iter().map(|kind| Record { kind: Some(kind) }).collect())
            }
            Err(refusal) => (Outcome::Refused(refusal), Vec::new()),
        }
    }

    fn create_acls(&self, records: &[AclRecord]) -> Decided {
        let mut added = BTreeSet::new();
        let mut create = |record: &AclRecord| -> Result<(), KafkaError> {
            let acl = record.to_acl().ok_or_else(unknown_number)?;
            acl.check().map_err(|message| error(ErrorCode::InvalidRequest, message))?;
            if !self.acls.contains(&acl) {
                added.insert(acl);
            }
            Ok(())
        };
        let results = records.iter().map(|record| result(create(record).err())).collect();
        // The whole request is refused, so that the limit cannot store an Allow without the Deny that came with it.
        if self.acls.len() + added.len() > ACLS_MAX {
            let message = format!("a cluster holds at most {ACLS_MAX} ACLs; delete some, or use prefixes");
            return Err(error(ErrorCode::PolicyViolation, message));
        }
        Ok((results, added.iter().map(|acl| Kind::Acl(acl.into())).collect()))
    }

    fn delete_acls(&self, filters: &[v1::AclFilter]) -> Decided {
        let (mut results, mut removed) = (Vec::new(), BTreeSet::new());
        let (mut examined_count, mut matched_count) = (0, 0);
        for filter in filters {
            let Some(filter) = filter.to_filter() else {
                results.push(result(Some(unknown_number())));
                continue;
            };
            let candidates = self.candidates(&filter).inspect(|_| examined_count += 1);
            let matched: Vec<&Acl> = candidates.filter(|acl| filter.matches(acl)).collect();
            matched_count += matched.len();
            check_count(matched_count)?;
            if examined_count > EXAMINED_MAX {
                return Err(error(ErrorCode::PolicyViolation, "the request has too many broad filters; split it"));
            }
            results
                .push(SecurityResult { error: None, deleted: matched.iter().copied().map(AclRecord::from).collect() });
            removed.extend(matched);
        }
        let removal = |acl: &Acl| Kind::Acl(AclRecord { removed: true, ..AclRecord::from(acl) });
        Ok((results, removed.into_iter().map(removal).collect()))
    }

    /// The ACLs of the filter's resource and principal if it names a resource, otherwise all.
    fn candidates<'a>(&'a self, filter: &AclFilter) -> Box<dyn Iterator<Item = &'a Acl> + 'a> {
        match (filter.resource_type, filter.name.clone()) {
            (Some(resource_type), Some(name)) if filter.pattern != PatternFilter::Match => {
                let principal = filter.principal.clone();
                let of_pattern = move |pattern: &PatternType| {
                    let first =
                        Acl::allow(principal.as_deref().unwrap_or_default(), Operation::All, resource_type, &name);
                    let first = Acl { pattern: *pattern, host: String::new(), ..first };
                    self.acls.range(first.clone()..).take_while(move |acl| {
                        (acl.resource_type, &acl.name, acl.pattern) == (first.resource_type, &first.name, first.pattern)
                            && (first.principal.is_empty() || acl.principal == first.principal)
                    })
                };
                Box::new(PatternType::VALUES.iter().flat_map(of_pattern))
            }
            _ => Box::new(self.acls.iter()),
        }
    }

    fn alter_users(&self, change: &AlterUsers) -> Decided {
        let (mut results, mut kinds, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mut count = self.credentials.len();
        for user in &change.users {
            let mut count_after = count;
            let refusal = user.credentials.iter().find_map(|credential| {
                let exists = self.credentials.contains_key(&key(credential));
                count_after += usize::from(!exists);
                if !seen.insert(key(credential)) {
                    Some(error(ErrorCode::DuplicateResource, "the request changes one credential twice"))
                } else if !is_acceptable(credential) {
                    let message = format!(
                        "user names and salts have 1 to {FIELD_BYTES_MAX} bytes, and names no control characters"
                    );
                    Some(error(ErrorCode::UnacceptableCredential, message))
                } else if credential.removed && !exists {
                    Some(error(ErrorCode::ResourceNotFound, "the user has no credential for this mechanism"))
                } else if count_after > CREDENTIALS_MAX {
                    let message = format!("a cluster holds at most {CREDENTIALS_MAX} credentials; delete some users");
                    Some(error(ErrorCode::PolicyViolation, message))
                } else {
                    None
                }
            });
            if refusal.is_none() {
                count = count_after;
                kinds.extend(user.credentials.iter().map(|new| self.credential_record(new, user.closes_connections)));
            }
            results.push(result(refusal));
        }
        if self.decoy_key.is_none() && !kinds.is_empty() {
            kinds.extend(
                change.decoy_key.clone().filter(|decoy| decoy.key.len() <= FIELD_BYTES_MAX).map(Kind::DecoyKey),
            );
        }
        Ok((results, kinds))
    }

    fn credential_record(&self, new: &ScramCredentialRecord, closes_connections: bool) -> Kind {
        let kept = self.credentials.get(&key(new)).filter(|_| !closes_connections && !new.removed);
        Kind::ScramCredential(ScramCredentialRecord { login_epoch: kept.unwrap_or(new).login_epoch, ..new.clone() })
    }
}

pub(super) fn level(request: &AlterSecurityRequest) -> u32 {
    let has_epoch = |user: &v1::UserChange| user.credentials.iter().any(|credential| credential.login_epoch != 0);
    match &request.change {
        Some(Change::AlterUsers(change)) if change.users.iter().any(has_epoch) => thalweg_proto::LEVEL_OF_SAFE_DEFAULTS,
        Some(Change::AlterQuotas(_)) => thalweg_proto::LEVEL_OF_QUOTAS,
        Some(Change::CreateAcls(_) | Change::DeleteAcls(_) | Change::AlterUsers(_)) | None => {
            thalweg_proto::LEVEL_OF_SECURITY
        }
    }
}

pub(super) fn change_count(request: &AlterSecurityRequest) -> usize {
    match &request.change {
        Some(Change::CreateAcls(change)) => change.acls.len(),
        Some(Change::DeleteAcls(change)) => change.filters.len(),
        Some(Change::AlterUsers(change)) => change.users.iter().map(|user| user.credentials.len().max(1)).sum(),
        Some(Change::AlterQuotas(change)) => change.quotas.len(),
        None => 0,
    }
}

fn is_acceptable(credential: &ScramCredentialRecord) -> bool {
    let ScramCredentialRecord { user, salt, stored_key, server_key, removed, .. } = credential;
    (1..=FIELD_BYTES_MAX).contains(&user.len())
        && !user.contains(char::is_control)
        && [salt, stored_key, server_key]
            .iter()
            .all(|field| field.len() <= FIELD_BYTES_MAX && field.is_empty() == *removed)
}

fn key(credential: &ScramCredentialRecord) -> (String, i32) {
    (credential.user.clone(), credential.mechanism)
}

fn result(error: Option<KafkaError>) -> SecurityResult {
    SecurityResult { error, deleted: Vec::new() }
}

fn unknown_number() -> KafkaError {
    error(ErrorCode::InvalidRequest, "the resource type, pattern type, operation or permission is not valid")
}

fn check_count(count: usize) -> Result<(), KafkaError> {
    limits::check_count(count, SECURITY_CHANGES_MAX, "changes")
}

/// All of them fit into one feed message, even with the longest names.
const ACLS_MAX: usize = 50_000;
const CREDENTIALS_MAX: usize = 20_000;
const FIELD_BYTES_MAX: usize = 255;
/// Bounds the time that one command holds up the Raft log.
const EXAMINED_MAX: usize = 5_000_000;
