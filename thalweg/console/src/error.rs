//! Errors as HTTP responses.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use thalweg_admin::failure::{Failure, FailureKind, is_denial};
use thalweg_client::{ClientError, ErrorCode};
use thalweg_schema_registry::client::Error as RegistryError;

pub(crate) type Result<T> = std::result::Result<T, ApiError>;

#[derive(Debug)]
pub struct ApiError {
    pub status: StatusCode,
    pub message: String,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Into<String>) -> ApiError {
        ApiError { status, message: message.into() }
    }

    pub fn invalid(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn forbidden(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::FORBIDDEN, message)
    }

    pub fn unavailable(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> ApiError {
        let status = match (failure.error_code(), failure.kind()) {
            (Some(ErrorCode::SaslAuthenticationFailed), _) => StatusCode::UNAUTHORIZED,
            (Some(ErrorCode::SecurityDisabled), _) => StatusCode::NOT_IMPLEMENTED,
            (Some(code), _) if is_denial(code) => StatusCode::FORBIDDEN,
            (_, FailureKind::Usage) => StatusCode::BAD_REQUEST,
            (_, FailureKind::NotFound) => StatusCode::NOT_FOUND,
            (_, FailureKind::NoCluster) => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::CONFLICT,
        };
        ApiError::new(status, failure.message())
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> ApiError {
        if error.is_retriable() { ApiError::unavailable(error.to_string()) } else { Failure::from(error).into() }
    }
}

/// Never the status 401: an outside registry refuses the console's login, and the user's session must go on.
impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> ApiError {
        let status = match error {
            _ if error.is_not_found() => StatusCode::NOT_FOUND,
            RegistryError::Refused { status: 403, .. } => StatusCode::FORBIDDEN,
            RegistryError::Refused { status: 409, .. } => StatusCode::CONFLICT,
            RegistryError::Refused { status: 422, .. } | RegistryError::Invalid(_) => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        ApiError::new(status, Failure::from(error).message())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, Json(json!({ "error": self.message }))).into_response()
    }
}
