//! AlterUserScramCredentials (key 51, version 0): one result per user, whose changes succeed or fail together (KIP-554).
//!
//! The salted password is enough to log in, so only the keys derived from it leave this broker.

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1::alter_security_request::Change;
use thalweg_proto::{LEVEL_OF_SAFE_DEFAULTS, v1};
use thalweg_security::scram::{Credential, ITERATIONS, Mechanism};
use thalweg_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsResult, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use thalweg_wire::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};

use super::security_calls::alter;
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::config::keys;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    apply(services, request).await
}

pub(super) async fn apply(
    services: &Services,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let result = |user, code: ErrorCode, error_message| AlterUserScramCredentialsResult {
        user,
        error_code: code.code(),
        error_message,
    };
    let (mut results, mut names, mut users) = (Vec::new(), Vec::new(), Vec::new());
    let (has_epochs, closes_connections) =
        (services.image().level() >= LEVEL_OF_SAFE_DEFAULTS, request.closes_connections);
    for (user, records) in by_user(&request) {
        match records.into_iter().collect::<Result<Vec<_>, Refusal>>() {
            Ok(_) if closes_connections && !has_epochs => {
                let message = format!(
                    "closing the connections at once needs feature level {LEVEL_OF_SAFE_DEFAULTS}; run: thalweg cluster \
                     upgrade finalize, or delete the user and create it again"
                );
                results.push(result(user, ErrorCode::UnsupportedVersion, Some(message)));
            }
            Ok(mut credentials) => {
                for credential in credentials.iter_mut().filter(|credential| has_epochs && !credential.removed) {
                    credential.login_epoch = rand::random_range(1..=u64::MAX);
                }
                names.push(user);
                users.push(v1::UserChange { credentials, closes_connections });
            }
            Err(Refusal { code, message }) => results.push(result(user, code, Some(message))),
        }
    }
    let decoy_key = Some(v1::DecoyKeyRecord { key: rand::random::<[u8; 32]>().to_vec().into() });
    let outcomes = alter(services, Change::AlterUsers(v1::AlterUsers { users, decoy_key })).await;
    for (user, outcome) in names.into_iter().zip(outcomes) {
        let (code, message) = code_and_message(outcome.error.as_ref());
        results.push(result(user, code, message));
    }
    let grace = services.config.properties.read(keys::CONNECTIONS_OLD_PASSWORD_GRACE_MS);
    let grace_ms = match (request.include_grace, closes_connections) {
        (false, _) => -1,
        (true, true) => 0,
        (true, false) => i64::try_from(grace.as_millis()).unwrap_or(i64::MAX),
    };
    AlterUserScramCredentialsResponse { results, grace_ms, ..Default::default() }
}

type Checked = Result<v1::ScramCredentialRecord, Refusal>;

fn by_user(request: &AlterUserScramCredentialsRequest) -> BTreeMap<String, Vec<Checked>> {
    let deletions = request.deletions.iter().map(|one| (&one.name, deletion(one)));
    let mut users: BTreeMap<String, Vec<Checked>> = BTreeMap::new();
    for (user, record) in deletions.chain(request.upsertions.iter().map(|one| (&one.name, upsertion(one)))) {
        users.entry(user.clone()).or_default().push(record);
    }
    users
}

fn deletion(request: &ScramCredentialDeletion) -> Checked {
    let mechanism = mechanism(request.mechanism)?.code().into();
    Ok(v1::ScramCredentialRecord { user: request.name.clone(), mechanism, removed: true, ..Default::default() })
}

fn upsertion(request: &ScramCredentialUpsertion) -> Checked {
    let mechanism = mechanism(request.mechanism)?;
    let Some(iterations) = u32::try_from(request.iterations).ok().filter(|count| ITERATIONS.contains(count)) else {
        let message = format!("iterations must be from {} to {}", ITERATIONS.start(), ITERATIONS.end());
        return Err(Refusal::new(ErrorCode::UnacceptableCredential, message));
    };
    if request.salted_password.len() != mechanism.key_bytes() {
        let message = format!("a salted password of {} has {} bytes", mechanism.name(), mechanism.key_bytes());
        return Err(Refusal::new(ErrorCode::UnacceptableCredential, message));
    }
    let credential = Credential::from_salted_password(mechanism, &request.salted_password, &request.salt, iterations);
    Ok(v1::ScramCredentialRecord {
        user: request.name.clone(),
        mechanism: mechanism.code().into(),
        salt: credential.salt.into(),
        stored_key: credential.stored_key.into(),
        server_key: credential.server_key.into(),
        iterations,
        ..Default::default()
    })
}

fn mechanism(code: i8) -> Result<Mechanism, Refusal> {
    Mechanism::from_code(code)
        .ok_or_else(|| Refusal::new(ErrorCode::UnsupportedSaslMechanism, format!("unknown mechanism {code}")))
}
