//! The client's side of a login.

use subtle::ConstantTimeEq;

use super::{SaslError, SaslMechanism, attribute, decode, encode, escape_name, utf8};
use crate::Secret;
use crate::scram::{Credential, ITERATIONS, Mechanism, salted_password};

/// One login. PLAIN: `SentPassword`, `Ended`. SCRAM: `SentFirst`, `SentProof`, `Ended`. OAUTHBEARER: `SentToken`, `Ended`.
/// Any error leads to `Ended`.
pub struct ClientExchange {
    state: State,
}

enum State {
    SentPassword,
    SentToken,
    SentFirst { mechanism: Mechanism, password: Secret, nonce: String, first: String },
    SentProof { server_signature: Vec<u8> },
    Ended,
}

impl ClientExchange {
    /// Returns the exchange and its first token. `nonce` must be fresh: [`crate::scram::random_nonce`].
    pub fn start(mechanism: SaslMechanism, user: &str, password: &Secret, nonce: String) -> (ClientExchange, Vec<u8>) {
        let (token, state) = match mechanism {
            SaslMechanism::Plain => (format!("\0{user}\0{}", password.expose()), State::SentPassword),
            SaslMechanism::OAuthBearer => {
                (format!("{HEADER}\x01auth=Bearer {}\x01\x01", password.expose()), State::SentToken)
            }
            SaslMechanism::Scram(mechanism) => {
                let first = format!("n={},r={nonce}", escape_name(user));
                (format!("{HEADER}{first}"), State::SentFirst { mechanism, password: password.clone(), nonce, first })
            }
        };
        (ClientExchange { state }, token.into_bytes())
    }

    /// Takes the server's token and returns the next one, or `None` when the login is complete. May hash the password.
    ///
    /// # Errors
    /// The server broke the protocol or could not prove itself.
    pub fn step(&mut self, token: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        let state = std::mem::replace(&mut self.state, State::Ended);
        let message = utf8(token)?;
        let fields = &mut message.split(',');
        match state {
            State::SentPassword => Ok(None),
            // A challenge reports an error. The server ends the login when the client has acknowledged it.
            State::SentToken => Ok((!token.is_empty()).then(|| vec![1])),
            State::SentFirst { mechanism, password, nonce, first } => {
                let full_nonce = attribute(fields, "r=")?;
                let salt = decode(attribute(fields, "s=")?)?;
                let iterations: u32 = attribute(fields, "i=")?.parse().map_err(|_| SaslError::Malformed)?;
                if full_nonce.strip_prefix(&nonce).is_none_or(str::is_empty) {
                    return Err(SaslError::WrongNonce);
                }
                if !ITERATIONS.contains(&iterations) {
                    return Err(SaslError::Unsupported("an iteration count outside 4096 to 16384"));
                }
                let salted = salted_password(mechanism, password.expose().as_bytes(), &salt, iterations);
                let credential = Credential::from_salted_password(mechanism, &salted, &salt, iterations);
                let last = format!("c={},r={full_nonce}", encode(HEADER));
                let transcript = format!("{first},{message},{last}");
                let proof = credential.mask(mechanism, &transcript, &mechanism.client_key(&salted));
                let server_signature = mechanism.hmac(&credential.server_key, transcript.as_bytes());
                self.state = State::SentProof { server_signature };
                Ok(Some(format!("{last},p={}", encode(proof)).into_bytes()))
            }
            State::SentProof { server_signature } => {
                let is_proven = bool::from(decode(attribute(fields, "v=")?)?.ct_eq(&server_signature));
                if is_proven { Ok(None) } else { Err(SaslError::WrongSignature) }
            }
            State::Ended => Err(SaslError::Malformed),
        }
    }
}

/// No channel binding and no authorization identity.
const HEADER: &str = "n,,";
