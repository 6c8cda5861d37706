//! Sends a request to the catalog, with its login.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::HttpRequest;
use serde_json::Value;
use thalweg_security::Secret;
use thalweg_security::http::{Client, ErrorKind, Settings, Trust};
use thalweg_security::oauth::TokenSource;
use url::Url;

use crate::Error;
use crate::properties::{CREDENTIALS, HEADER, OAUTH_SERVER, Properties, SCOPE, SIGNING_NAME, SIGNING_REGION};

#[derive(Debug)]
pub enum Login {
    Token(Secret),
    /// Read for each request, so that another program can keep it current.
    TokenFile(PathBuf),
    /// `ID:SECRET` of an OAuth client.
    Credential(Secret),
}

pub(crate) struct Transport {
    client: Client,
    headers: HeaderMap,
    authorization: Authorization,
    /// Whether the catalog has accepted a request.
    has_worked: AtomicBool,
}

enum Authorization {
    None,
    Token(Secret),
    TokenFile(TokenSource),
    OAuth(TokenSource),
    Signature { credentials: AwsCredentialProvider, service: String, region: String },
}

pub(crate) struct Response {
    pub status: StatusCode,
    /// Null unless it is JSON.
    pub body: Value,
    /// Follows the status in the message of a refusal.
    reason_suffix: String,
}

impl Transport {
    /// `api` ends in `/v1`. The properties are the user's, so that a catalog cannot send the login elsewhere.
    pub(crate) fn new(api: &Url, login: Option<Login>, properties: &Properties) -> Result<Transport, String> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(DELEGATION, HeaderValue::from_static("vended-credentials"));
        for (name, value) in properties.iter().filter_map(|(key, value)| Some((key.strip_prefix(HEADER)?, value))) {
            let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
            let (name, value) = header.ok_or_else(|| format!("{HEADER}{name} is not a valid HTTP header"))?;
            headers.insert(name, value);
        }
        if headers.get(DELEGATION).is_some_and(HeaderValue::is_empty) {
            headers.remove(DELEGATION);
        }
        let client = Client::new(Settings::new(Trust::system()));
        let authorization = Authorization::new(api, login, properties)?;
        Ok(Transport { client, headers, authorization, has_worked: AtomicBool::new(false) })
    }

    /// A GET, or a POST of `body`.
    pub(crate) async fn send(&self, url: Url, body: Option<&Value>) -> Result<Response, Error> {
        self.send_with(&self.headers, url, body).await
    }

    /// For a request whose response can hold credentials. A catalog may ignore the wish for them, but Polaris and others
    /// refuse the request if they cannot vend any. It is then repeated without, and that refusal is returned too.
    pub(crate) async fn send_for_table(
        &self,
        url: Url,
        body: Option<&Value>,
    ) -> Result<(Response, Option<Error>), Error> {
        let (first, mut headers) = (self.send(url.clone(), body).await?, self.headers.clone());
        let is_refusal = |response: &Response| matches!(response.status.as_u16(), 400 | 403);
        if !is_refusal(&first) || headers.remove(DELEGATION).is_none() {
            return Ok((first, None));
        }
        let second = self.send_with(&headers, url, body).await?;
        Ok(if is_refusal(&second) { (first, None) } else { (second, Some(first.refusal("vend credentials"))) })
    }

    /// Repeats the request once with another token, because a catalog can refuse one before its end.
    async fn send_with(&self, headers: &HeaderMap, url: Url, body: Option<&Value>) -> Result<Response, Error> {
        let has_worked = self.has_worked.load(Ordering::Relaxed);
        let token = self.authorization.token(has_worked)?;
        let mut response = self.attempt(headers, token.as_ref(), url.clone(), body).await?;
        if matches!(response.status.as_u16(), 401 | 419)
            && let Authorization::TokenFile(tokens) | Authorization::OAuth(tokens) = &self.authorization
            && let Some(refused) = &token
        {
            tokio::task::block_in_place(|| tokens.discard(refused));
            response = self.attempt(headers, self.authorization.token(has_worked)?.as_ref(), url, body).await?;
            // The file's next token may be late, or the catalog may not know the issuer's new key yet.
            if has_worked && response.status == StatusCode::UNAUTHORIZED {
                return Err(Error::Unavailable(response.refusal("accept the token").to_string()));
            }
        }
        self.has_worked.fetch_or(response.status.is_success(), Ordering::Relaxed);
        Ok(response)
    }

    async fn attempt(
        &self,
        headers: &HeaderMap,
        token: Option<&Secret>,
        url: Url,
        body: Option<&Value>,
    ) -> Result<Response, Error> {
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let body = body.map(Value::to_string).unwrap_or_default();
        let mut request = HttpRequest::new(body.clone().into());
        *request.method_mut() = method;
        *request.headers_mut() = headers.clone();
        *request.uri_mut() = url.as_str().parse().map_err(|_| Error::Unusable("the URL is not valid".to_owned()))?;
        self.authorization.apply(&mut request, token).await?;

        let reply = self.client.fetch(request.map(|_| body), TIMEOUT, RESPONSE_BYTES_MAX).await.map_err(|error| {
            if error.kind == ErrorKind::TooLong {
                return Error::Unusable("the catalog sent over 256 MiB; expire the table's snapshots".to_owned());
            }
            Error::Unavailable(format!(
                "the catalog at {} does not answer: {error}",
                url.origin().ascii_serialization()
            ))
        })?;
        let reason_suffix = if reply.status.is_success() { String::new() } else { reply.reason_suffix() };
        Ok(Response {
            status: reply.status,
            body: serde_json::from_slice(&reply.body).unwrap_or_default(),
            reason_suffix,
        })
    }
}

impl Authorization {
    fn new(api: &Url, login: Option<Login>, properties: &Properties) -> Result<Authorization, String> {
        let (server, scope) = (properties.get(OAUTH_SERVER), properties.get(SCOPE));
        if server.or(scope).is_some() && !matches!(login, Some(Login::Credential(_))) {
            return Err(format!("{OAUTH_SERVER} and {SCOPE} need THALWEG_CATALOG_CREDENTIAL"));
        }
        match (login, properties.get(SIGNING_NAME).cloned(), properties.get(SIGNING_REGION).cloned()) {
            (None, None, None) => Ok(Authorization::None),
            (Some(Login::Token(token)), None, None) => Ok(Authorization::Token(token)),
            (Some(Login::TokenFile(path)), None, None) => Ok(Authorization::TokenFile(TokenSource::file(path))),
            (Some(Login::Credential(pair)), None, None) => {
                let (id, secret) = pair.expose().split_once(':').ok_or("THALWEG_CATALOG_CREDENTIAL is ID:SECRET")?;
                let server = server.cloned().unwrap_or_else(|| format!("{api}/oauth/tokens"));
                let server = server.parse().map_err(|expected| format!("{OAUTH_SERVER}: expected {expected}"))?;
                let scope = scope.map_or("catalog", String::as_str);
                Ok(Authorization::OAuth(TokenSource::client_credentials(server, id, secret, Some(scope))))
            }
            (None, Some(service), Some(region)) => {
                if !service.chars().chain(region.chars()).all(|c| c.is_ascii_alphanumeric() || c == '-') {
                    return Err(format!("{SIGNING_NAME} and {SIGNING_REGION} have only letters, digits and `-`"));
                }
                let credentials = thalweg_bucket::aws_credentials(&region, properties.contains_key(CREDENTIALS))?;
                Ok(Authorization::Signature { credentials, service, region })
            }
            _ => Err(format!("signed requests need both {SIGNING_NAME} and {SIGNING_REGION}, and no other login")),
        }
    }

    /// `None` for a login without tokens.
    fn token(&self, has_worked: bool) -> Result<Option<Secret>, Error> {
        let (tokens, advice) = match self {
            Authorization::None | Authorization::Signature { .. } => return Ok(None),
            Authorization::Token(token) => return Ok(Some(token.clone())),
            Authorization::TokenFile(tokens) => (tokens, "check THALWEG_CATALOG_TOKEN_FILE"),
            Authorization::OAuth(tokens) => (tokens, CHECK_CLIENT),
        };
        tokio::task::block_in_place(|| tokens.token()).map(Some).map_err(|error| {
            // A file is empty or missing for a moment while it is replaced.
            let may_be_replaced = has_worked && matches!(self, Authorization::TokenFile(_));
            let kind = if error.is_transient || may_be_replaced { Error::Unavailable } else { Error::Unusable };
            kind(format!("no token: {error}; {advice}"))
        })
    }

    async fn apply(&self, request: &mut HttpRequest, token: Option<&Secret>) -> Result<(), Error> {
        if let Authorization::Signature { credentials, service, region } = self {
            let failed = |why: &str| Error::Unavailable(format!("cannot sign the catalog's request: {why}"));
            let found = tokio::time::timeout(TIMEOUT, credentials.get_credential()).await;
            // The cause can quote a token.
            let credential = found.ok().and_then(Result::ok).ok_or_else(|| failed("AWS gave no credentials"))?;
            let signed = AwsAuthorizer::new(&credential, service, region).try_authorize(request, None);
            return signed.map_err(|error| failed(&error.to_string()));
        }
        let Some(token) = token else { return Ok(()) };
        let invalid = |_| Error::Unusable("THALWEG_CATALOG_TOKEN contains a control character".to_owned());
        let mut header = HeaderValue::try_from(format!("Bearer {}", token.expose())).map_err(invalid)?;
        header.set_sensitive(true);
        request.headers_mut().insert(AUTHORIZATION, header);
        Ok(())
    }
}

impl Response {
    /// The body of a success. `what` is as for [`Response::refusal`].
    pub(crate) fn accepted(self, what: &str) -> Result<Value, Error> {
        if self.status.is_success() { Ok(self.body) } else { Err(self.refusal(what)) }
    }

    /// `what` continues "the catalog refused to".
    pub(crate) fn refusal(&self, what: &str) -> Error {
        let message = format!("the catalog refused to {what} ({}){}", self.status, self.reason_suffix);
        match self.status.as_u16() {
            401 | 403 => Error::Unusable(format!("{message}; {CHECK_LOGIN}")),
            408 | 409 | 419 | 429 | 500.. => Error::Unavailable(message),
            _ => Error::Unusable(message),
        }
    }
}

const DELEGATION: &str = "x-iceberg-access-delegation";
const CHECK_LOGIN: &str = "check the login and its rights: THALWEG_CATALOG_TOKEN, THALWEG_CATALOG_TOKEN_FILE, \
                           THALWEG_CATALOG_CREDENTIAL or the property rest.signing-name; BigLake also needs the \
                           property header.x-goog-user-project";
const CHECK_CLIENT: &str = "check THALWEG_CATALOG_CREDENTIAL and the properties oauth2-server-uri and scope; Polaris \
                            needs scope=PRINCIPAL_ROLE:ALL, and Unity Catalog scope=all-apis";
/// Without progress.
const TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: usize = 256 << 20;
