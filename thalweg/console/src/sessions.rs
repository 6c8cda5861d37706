//! Logins and their idle Kafka connections. Both are bounded in number and age.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_client::{Client, Consumer};
use thalweg_schema_registry::client::Resolver;

use super::upstream::Login;

/// 256 random bits, or an access token. A console without a login uses the default.
pub(crate) type Token = String;

#[derive(Default)]
pub(crate) struct Sessions {
    /// The keyed hash keeps the time of a lookup from revealing a token's prefix.
    sessions: HashMap<Token, Session>,
    /// The sessions of Basic authentication, whose tokens are never sent to a client.
    by_password: HashMap<Credentials, Token>,
    /// Least recently used first.
    idle: VecDeque<(Token, Link)>,
    /// Each login in progress holds a clone.
    attempts: HashMap<IpAddr, Arc<()>>,
}

#[derive(PartialEq, Eq, Hash)]
pub(crate) struct Credentials {
    pub user: String,
    pub password: String,
}

struct Session {
    login: Login,
    started: Instant,
    used: Instant,
}

/// Connections that serve one HTTP request at a time, so that a slow request does not delay another.
pub(crate) struct Link {
    pub client: Client,
    /// Kept so that a live tail does not log in for each poll. The first reads only committed records.
    pub consumers: Option<[Consumer; 2]>,
    /// The schemas that this user has read from that address.
    pub resolver: Option<(IpAddr, Arc<Resolver>)>,
    opened: Instant,
}

impl Link {
    pub(crate) fn new(client: Client) -> Link {
        Link { client, consumers: None, resolver: None, opened: Instant::now() }
    }
}

impl Sessions {
    /// The login counts until the result is dropped. `None` if `peer` has too many, which would fill the queue for others.
    pub(crate) fn begin_login(&mut self, peer: IpAddr) -> Option<Arc<()>> {
        self.attempts.retain(|_, attempt| Arc::strong_count(attempt) > 1);
        let attempt = self.attempts.entry(peer).or_default();
        (Arc::strong_count(attempt) <= LOGINS_PER_ADDRESS_MAX).then(|| Arc::clone(attempt))
    }

    pub(crate) fn start(&mut self, login: Login, now: Instant) -> Token {
        let token = format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>());
        self.insert(token.clone(), login, now);
        token
    }

    /// Notes a request with an access token that was just checked. Returns whether that starts a session.
    pub(crate) fn visit(&mut self, token: &str, login: &Login, now: Instant) -> bool {
        let Some(session) = self.sessions.get_mut(token) else {
            self.insert(token.to_owned(), login.clone(), now);
            return true;
        };
        session.used = now;
        false
    }

    /// At a limit, ends the least recently used session: the user's own if the limit is the user's. Those of access tokens go
    /// first, because their users notice nothing.
    fn insert(&mut self, token: Token, login: Login, now: Instant) {
        let is_own = |session: &Session| session.login.user == login.user;
        let is_user_full = self.sessions.values().filter(|session| is_own(session)).count() >= SESSIONS_PER_USER_MAX;
        if is_user_full || self.sessions.len() >= SESSIONS_MAX {
            let candidates = self.sessions.iter().filter(|(_, session)| !is_user_full || is_own(session));
            if let Some((token, _)) =
                candidates.min_by_key(|(_, session)| (session.login.groups.is_none(), session.used))
            {
                self.end(&token.clone());
            }
        }
        self.sessions.insert(token, Session { login, started: now, used: now });
    }

    /// Ends the session if its user's password has changed. Finds no access token, since that needs a check at each request.
    pub(crate) fn find(&mut self, token: &str, now: Instant) -> Option<Login> {
        self.expire(now);
        if !(self.sessions.get(token).filter(|session| session.login.groups.is_none())?.login.is_current)() {
            self.end(token);
        }
        let session = self.sessions.get_mut(token)?;
        session.used = now;
        Some(session.login.clone())
    }

    pub(crate) fn remember_password(&mut self, credentials: Credentials, token: Token) {
        self.by_password.insert(credentials, token);
    }

    pub(crate) fn find_by_password(&mut self, credentials: &Credentials, now: Instant) -> Option<(Token, Login)> {
        let token = self.by_password.get(credentials)?.clone();
        self.find(&token, now).map(|login| (token, login))
    }

    pub(crate) fn end(&mut self, token: &str) {
        self.sessions.remove(token);
        self.by_password.retain(|_, owner| owner != token);
        self.idle.retain(|(owner, _)| owner != token);
    }

    pub(crate) fn take_link(&mut self, token: &str) -> Option<Link> {
        let position = self.idle.iter().rposition(|(owner, _)| owner == token)?;
        self.idle.remove(position).map(|(_, link)| link)
    }

    pub(crate) fn return_link(&mut self, token: Token, link: Link) {
        self.idle.push_back((token, link));
        if self.idle.len() > IDLE_LINKS_MAX {
            self.idle.pop_front();
        }
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.sessions.retain(|_, session| now - session.used < IDLE_MAX && now - session.started < AGE_MAX);
        self.by_password.retain(|_, token| self.sessions.contains_key(token));
        self.idle.retain(|(_, link)| now - link.opened < LINK_AGE_MAX);
    }
}

const LOGINS_PER_ADDRESS_MAX: usize = 4;
const SESSIONS_MAX: usize = 256;
const SESSIONS_PER_USER_MAX: usize = 16;
const IDLE_MAX: Duration = Duration::from_secs(30 * 60);
const AGE_MAX: Duration = Duration::from_secs(12 * 3_600);
const IDLE_LINKS_MAX: usize = 16;
/// A new link logs in again, which also checks the password at the other brokers.
pub(crate) const LINK_AGE_MAX: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use thalweg_client::{SaslMechanism, Security};

    use super::*;

    fn login(user: &str) -> Login {
        Login {
            user: user.to_owned(),
            groups: None,
            mechanism: SaslMechanism::Plain,
            security: Security::default(),
            is_current: Arc::new(|| true),
        }
    }

    #[test]
    fn a_session_ends_when_idle_or_old() {
        let (mut sessions, start) = (Sessions::default(), Instant::now());
        let [idle, busy] = ["a", "b"].map(|user| sessions.start(login(user), start));
        for step in 1..=48 {
            let now = start + Duration::from_secs(15 * 60) * step;
            assert_eq!(sessions.find(&busy, now).is_some(), step < 48);
            assert_eq!(sessions.sessions.contains_key(&idle), step < 2);
        }
    }

    #[test]
    fn a_password_finds_its_session_and_is_forgotten_with_it() {
        let (mut sessions, start) = (Sessions::default(), Instant::now());
        let credentials = |user: &str, password: &str| Credentials { user: user.into(), password: password.into() };
        let [ended, idle] = ["a", "b"].map(|user| {
            let token = sessions.start(login(user), start);
            sessions.remember_password(credentials(user, "right"), token.clone());
            token
        });
        assert_eq!(sessions.find_by_password(&credentials("b", "right"), start).unwrap().0, idle);
        assert!(sessions.find_by_password(&credentials("b", "wrong"), start).is_none());

        sessions.end(&ended);
        assert_eq!(sessions.by_password.len(), 1);
        assert!(sessions.find_by_password(&credentials("b", "right"), start + IDLE_MAX).is_none());
        assert!(sessions.by_password.is_empty());
    }

    #[test]
    fn access_tokens_end_no_session_of_a_password() {
        let (mut sessions, start) = (Sessions::default(), Instant::now());
        let (kept, later) = (sessions.start(login("ann"), start), start + Duration::from_secs(1));
        for number in 0..1_000 {
            for user in ["ann", &number.to_string()] {
                let login = Login { groups: Some(Default::default()), ..login(user) };
                sessions.visit(&format!("{user}.{number}"), &login, later);
            }
        }
        assert_eq!(sessions.sessions.len(), 256);
        assert!(sessions.find(&kept, later).is_some());
    }

    #[test]
    fn sessions_are_bounded_and_one_user_cannot_evict_another() {
        let (mut sessions, start) = (Sessions::default(), Instant::now());
        let other = sessions.start(login("other"), start);
        let later = start + Duration::from_secs(1);
        for _ in 0..1_000 {
            sessions.start(login("busy"), later);
        }
        assert_eq!(sessions.sessions.len(), 17);
        assert!(sessions.find(&other, later).is_some());
        for user in 0..1_000 {
            sessions.start(login(&user.to_string()), later);
        }
        assert_eq!(sessions.sessions.len(), 256);
    }
}
