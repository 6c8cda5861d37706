//! The server's side of a login. An unknown user gets a decoy credential, and fails at the same step as a wrong password.

use super::{SaslError, SaslMechanism, attribute, decode, encode, is_bearer_token, unescape_name, utf8};
use crate::Secret;
use crate::scram::{Credential, ITERATIONS, Mechanism, SALT_BYTES, salted_password};

/// The users that may log in.
pub trait CredentialStore {
    fn credential(&self, user: &str, mechanism: Mechanism) -> Option<&Credential>;
    /// Any stored credential, always the same one. Decoys imitate its iteration count and the form of its salt.
    fn sample(&self, mechanism: Mechanism) -> Option<&Credential>;
    /// The secret that decoy salts derive from. It must be the same on every server and after a restart, as real salts are.
    fn decoy_key(&self) -> &[u8];
}

/// One login. PLAIN and OAUTHBEARER: `Start`, `Ended`. SCRAM: `Start`, `Challenged`, `Ended`. Any error leads to `Ended`.
pub struct ServerExchange {
    state: State,
    user: Option<String>,
}

/// What the server does next.
pub enum ServerStep {
    /// Send this token and wait for another.
    Challenge(Vec<u8>),
    /// The user is authenticated if [`PasswordCheck::run`] succeeds; then send an empty token.
    Check(PasswordCheck),
    /// Validate this access token, whose user must equal [`ServerExchange::user`] if that is set; then send an empty token.
    Validate(Secret),
    /// The user is authenticated; send this token.
    Authenticated(Vec<u8>),
}

/// The expensive part of PLAIN.
pub struct PasswordCheck {
    password: Secret,
    candidates: [Candidate; 2],
}

enum State {
    Start { mechanism: SaslMechanism, server_nonce: String },
    Challenged(Challenge),
    Ended,
}

struct Challenge {
    mechanism: Mechanism,
    header: String,
    client_nonce: String,
    full_nonce: String,
    transcript: String,
}

/// A user's credential, or a decoy.
struct Candidate {
    mechanism: Mechanism,
    credential: Credential,
    is_real: bool,
}

impl ServerExchange {
    /// `server_nonce` must be fresh: [`crate::scram::random_nonce`].
    pub fn new(mechanism: SaslMechanism, server_nonce: String) -> ServerExchange {
        ServerExchange { state: State::Start { mechanism, server_nonce }, user: None }
    }

    /// The name that the client gave, proven or not.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Takes the client's next token.
    ///
    /// # Errors
    /// The login has failed; the client's fault.
    pub fn step(&mut self, token: &[u8], store: &impl CredentialStore) -> Result<ServerStep, SaslError> {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Start { mechanism: SaslMechanism::Plain, .. } => self.plain(utf8(token)?, store),
            State::Start { mechanism: SaslMechanism::Scram(mechanism), server_nonce } => {
                self.challenge(mechanism, &server_nonce, utf8(token)?, store)
            }
            State::Start { mechanism: SaslMechanism::OAuthBearer, .. } => self.bearer(utf8(token)?),
            State::Challenged(challenge) => {
                // Looked up again, because the user may have been deleted since the challenge.
                let candidate = Candidate::find(store, self.user().unwrap_or_default(), challenge.mechanism);
                challenge.verify(utf8(token)?, &candidate)
            }
            State::Ended => Err(SaslError::Malformed),
        }
    }

    fn plain(&mut self, message: &str, store: &impl CredentialStore) -> Result<ServerStep, SaslError> {
        let fields: Vec<&str> = message.splitn(4, '\0').collect();
        let [identity, user, password] = fields[..] else { return Err(SaslError::Malformed) };
        if user.is_empty() || password.is_empty() {
            return Err(SaslError::Malformed);
        }
        self.user = Some(user.to_owned());
        if !identity.is_empty() && identity != user {
            return Err(OTHER_IDENTITY);
        }
        let candidates = Mechanism::ALL.map(|mechanism| Candidate::find(store, user, mechanism));
        Ok(ServerStep::Check(PasswordCheck { password: Secret::new(password.to_owned()), candidates }))
    }

    /// Ignores extensions (KIP-342).
    fn bearer(&mut self, message: &str) -> Result<ServerStep, SaslError> {
        let mut fields = message.strip_suffix("\x01\x01").ok_or(SaslError::Malformed)?.split('\x01');
        let identity = attribute(&mut fields, "n,")?.strip_suffix(',').ok_or(SaslError::Malformed)?;
        if !identity.is_empty() {
            let name = unescape_name(identity.strip_prefix("a=").ok_or(SaslError::Malformed)?)?;
            self.user = Some(name).filter(|name| !name.is_empty());
        }
        let values: Vec<&str> = fields.filter_map(|field| field.strip_prefix("auth=")).collect();
        let [value] = values[..] else { return Err(SaslError::Malformed) };
        match value.split_once(' ') {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("Bearer") && is_bearer_token(token.trim_start()) => {
                Ok(ServerStep::Validate(Secret::new(token.trim_start().to_owned())))
            }
            Some(_) | None => Err(SaslError::Malformed),
        }
    }

    fn challenge(
        &mut self,
        mechanism: Mechanism,
        server_nonce: &str,
        message: &str,
        store: &impl CredentialStore,
    ) -> Result<ServerStep, SaslError> {
        let parts: Vec<&str> = message.splitn(3, ',').collect();
        let [binding, identity, first] = parts[..] else { return Err(SaslError::Malformed) };
        let fields = &mut first.split(',');
        let (name, client_nonce) = (attribute(fields, "n=")?, attribute(fields, "r=")?);
        let user = self.user.insert(unescape_name(name)?);
        if !client_nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(SaslError::Malformed);
        }
        if !matches!(binding, "n" | "y") {
            return Err(SaslError::Unsupported("channel binding"));
        }
        if !identity.is_empty() && identity.strip_prefix("a=") != Some(name) {
            return Err(OTHER_IDENTITY);
        }
        if fields.any(|extension| extension == "tokenauth=true") {
            return Err(SaslError::Unsupported("a delegation token"));
        }
        let Credential { salt, iterations, .. } = Candidate::find(store, user, mechanism).credential;
        let full_nonce = format!("{client_nonce}{server_nonce}");
        let challenge = format!("r={full_nonce},s={},i={iterations}", encode(salt));
        self.state = State::Challenged(Challenge {
            mechanism,
            header: format!("{binding},{identity},"),
            client_nonce: client_nonce.to_owned(),
            full_nonce,
            transcript: format!("{first},{challenge}"),
        });
        Ok(ServerStep::Challenge(challenge.into_bytes()))
    }
}

impl Challenge {
    fn verify(&self, message: &str, candidate: &Candidate) -> Result<ServerStep, SaslError> {
        let (mechanism, credential) = (self.mechanism, &candidate.credential);
        let (last, proof) = message.rsplit_once(",p=").ok_or(SaslError::Malformed)?;
        let (fields, proof) = (&mut last.split(','), decode(proof)?);
        if decode(attribute(fields, "c=")?)? != self.header.as_bytes() || proof.len() != mechanism.key_bytes() {
            return Err(SaslError::Malformed);
        }
        // librdkafka before 2.6.1 repeats its own nonce in front. The server's part must be there in either form.
        let prefix = attribute(fields, "r=")?.strip_suffix(&self.full_nonce);
        if !prefix.is_some_and(|prefix| prefix.is_empty() || prefix == self.client_nonce) {
            return Err(SaslError::WrongNonce);
        }
        let transcript = format!("{},{last}", self.transcript);
        if !candidate.accepts(&credential.mask(mechanism, &transcript, &proof)) {
            return Err(refusal(candidate.is_real));
        }
        let signature = mechanism.hmac(&credential.server_key, transcript.as_bytes());
        Ok(ServerStep::Authenticated(format!("v={}", encode(signature)).into_bytes()))
    }
}

impl PasswordCheck {
    /// Hashes the password, which takes milliseconds. A failure always costs both hashes, whichever credentials the user has.
    ///
    /// # Errors
    /// [`SaslError::UnknownUser`], [`SaslError::WrongPassword`].
    pub fn run(self) -> Result<(), SaslError> {
        for candidate in &self.candidates {
            let Credential { salt, iterations, .. } = &candidate.credential;
            let salted = salted_password(candidate.mechanism, self.password.expose().as_bytes(), salt, *iterations);
            if candidate.accepts(&candidate.mechanism.client_key(&salted)) {
                return Ok(());
            }
        }
        Err(refusal(self.candidates.iter().any(|candidate| candidate.is_real)))
    }
}

impl Candidate {
    fn find(store: &impl CredentialStore, user: &str, mechanism: Mechanism) -> Candidate {
        // Computed for known users too, so that both take the same time.
        let decoy = std::hint::black_box(decoy(store, user, mechanism));
        let real = store.credential(user, mechanism);
        Candidate { mechanism, is_real: real.is_some(), credential: real.unwrap_or(&decoy).clone() }
    }

    fn accepts(&self, client_key: &[u8]) -> bool {
        self.credential.accepts(self.mechanism, client_key) & self.is_real
    }
}

fn decoy(store: &impl CredentialStore, user: &str, mechanism: Mechanism) -> Credential {
    let sample = store.sample(mechanism);
    let seed = mechanism.hmac(store.decoy_key(), user.as_bytes());
    let bytes = (0..u32::MAX).flat_map(|block| mechanism.hmac(&seed, &block.to_be_bytes()));
    // The Java client's salts are numbers in base 36.
    let is_text = sample.is_some_and(|sample| sample.salt.iter().all(|byte| BASE_36.contains(byte)));
    let bytes = bytes.map(|byte| if is_text { BASE_36[usize::from(byte) % BASE_36.len()] } else { byte });
    Credential {
        salt: bytes.take(sample.map_or(SALT_BYTES, |sample| sample.salt.len())).collect(),
        stored_key: vec![0; mechanism.key_bytes()],
        server_key: vec![0; mechanism.key_bytes()],
        iterations: sample.map_or(*ITERATIONS.start(), |sample| sample.iterations),
    }
}

fn refusal(user_exists: bool) -> SaslError {
    if user_exists { SaslError::WrongPassword } else { SaslError::UnknownUser }
}

const OTHER_IDENTITY: SaslError = SaslError::Unsupported("an authorization identity other than the user");
const BASE_36: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";
