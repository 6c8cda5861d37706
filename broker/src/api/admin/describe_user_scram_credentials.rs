//! DescribeUserScramCredentials (key 50, version 0): mechanisms and iterations, never hashes.
//!
//! A null or empty list asks for all users. An unknown user gets error 91, and one that is named twice 92.

use std::collections::BTreeMap;

use thalweg_model::ErrorCode;
use thalweg_wire::messages::describe_user_scram_credentials::{CredentialInfo, DescribeUserScramCredentialsResult};
use thalweg_wire::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};

use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let image = services.next_image();
    let mut mentions: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *mentions.entry(&user.name).or_default() += 1;
    }
    if mentions.is_empty() {
        mentions.extend(image.users.keys().map(|user| (&**user, 1)));
    }
    let results = mentions.into_iter().map(|(user, count)| {
        let (code, credentials) = match image.users.get(user) {
            _ if count > 1 => (ErrorCode::DuplicateResource, None),
            None => (ErrorCode::ResourceNotFound, None),
            found => (ErrorCode::None, found),
        };
        let infos = credentials.into_iter().flat_map(|found| found.iter()).filter_map(|(mechanism, credential)| {
            Some(CredentialInfo {
                mechanism: i8::try_from(*mechanism).ok()?,
                iterations: i32::try_from(credential.credential.iterations).ok()?,
            })
        });
        DescribeUserScramCredentialsResult {
            user: user.to_owned(),
            error_code: code.code(),
            error_message: code.is_error().then(|| code.message().to_owned()),
            credential_infos: infos.collect(),
        }
    });
    DescribeUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}
