//! Errors as HTTP responses.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use thalweg_client::{ClientError, ErrorCode};

use crate::admin::failure::{Failure, is_denial};

pub type Result<T> = std::result::Result<T, ApiError>;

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
        let status = match (failure.error_code(), failure.code()) {
            (Some(ErrorCode::SaslAuthenticationFailed), _) => StatusCode::UNAUTHORIZED,
            (Some(ErrorCode::SecurityDisabled), _) => StatusCode::NOT_IMPLEMENTED,
            (Some(code), _) if is_denial(code) => StatusCode::FORBIDDEN,
            (_, 2) => StatusCode::BAD_REQUEST,
            (_, 3) => StatusCode::NOT_FOUND,
            (_, 4) => StatusCode::SERVICE_UNAVAILABLE,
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

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, Json(json!({ "error": self.message }))).into_response()
    }
}
