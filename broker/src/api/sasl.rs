//! SaslHandshake (key 17) and SaslAuthenticate (key 36) where no login is due: error 34, as in Kafka.
//!
//! Logins never reach these handlers; see `network/login.rs`.

pub(super) mod handshake {
    use thalweg_model::ErrorCode;
    use thalweg_wire::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

    use crate::api::request::RequestContext;
    use crate::api::services::Services;

    pub(crate) async fn handle(_: &Services, _: &RequestContext, _: SaslHandshakeRequest) -> SaslHandshakeResponse {
        SaslHandshakeResponse { error_code: ErrorCode::IllegalSaslState.code(), mechanisms: Vec::new() }
    }
}

pub(super) mod authenticate {
    use thalweg_model::ErrorCode;
    use thalweg_wire::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

    use crate::api::request::RequestContext;
    use crate::api::services::Services;

    pub(crate) async fn handle(
        _: &Services,
        _: &RequestContext,
        _: SaslAuthenticateRequest,
    ) -> SaslAuthenticateResponse {
        SaslAuthenticateResponse {
            error_code: ErrorCode::IllegalSaslState.code(),
            error_message: Some("no SASL login is in progress on this connection".to_owned()),
            ..Default::default()
        }
    }
}
