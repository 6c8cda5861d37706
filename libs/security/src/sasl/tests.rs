use super::*;
use crate::Secret;
use crate::scram::{Credential, salted_password};

/// One user, with the password "pencil".
struct OneUser {
    name: &'static str,
    mechanism: Mechanism,
    credential: Credential,
    decoy_key: &'static [u8],
}

impl OneUser {
    fn new(name: &'static str, mechanism: Mechanism) -> OneUser {
        let salt = decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = salted_password(mechanism, b"pencil", &salt, 4_096);
        let credential = Credential::from_salted_password(mechanism, &salted, &salt, 4_096);
        OneUser { name, mechanism, credential, decoy_key: b"key" }
    }

    fn log_in(&self, mechanism: SaslMechanism, user: &str, password: &str) -> Result<(), SaslError> {
        let (mut client, mut token) = ClientExchange::start(mechanism, user, &Secret::new(password.into()), "c".into());
        let mut server = ServerExchange::new(mechanism, "s".into());
        while let Some(next) = client.step(self.respond(&mut server, utf8(&token)?)?.as_bytes())? {
            token = next;
        }
        assert_eq!(server.user(), Some(user));
        Ok(())
    }

    fn respond(&self, server: &mut ServerExchange, token: &str) -> Result<String, SaslError> {
        match server.step(token.as_bytes(), self)? {
            ServerStep::Challenge(token) | ServerStep::Authenticated(token) => Ok(String::from_utf8(token).unwrap()),
            ServerStep::Validate(token) => Ok(token.expose().to_owned()),
            ServerStep::Check(check) => check.run().map(|()| String::new()),
        }
    }

    fn challenged(&self, server_nonce: &str) -> ServerExchange {
        let mut server = ServerExchange::new(SHA_256, server_nonce.into());
        self.respond(&mut server, EXAMPLE[0]).unwrap();
        server
    }
}

impl CredentialStore for OneUser {
    fn credential(&self, user: &str, mechanism: Mechanism) -> Option<&Credential> {
        self.sample(mechanism).filter(|_| user == self.name)
    }

    fn sample(&self, mechanism: Mechanism) -> Option<&Credential> {
        (mechanism == self.mechanism).then_some(&self.credential)
    }

    fn decoy_key(&self) -> &[u8] {
        self.decoy_key
    }
}

fn example_client() -> ClientExchange {
    let (client, first) = ClientExchange::start(SHA_256, "user", &Secret::new("pencil".into()), CLIENT_NONCE.into());
    assert_eq!(first, EXAMPLE[0].as_bytes());
    client
}

#[test]
fn both_sides_reproduce_the_example_of_rfc_7677() {
    let store = OneUser::new("user", Mechanism::Sha256);
    let (mut client, mut server) = (example_client(), ServerExchange::new(SHA_256, SERVER_NONCE.into()));
    assert_eq!(store.respond(&mut server, EXAMPLE[0]).unwrap(), EXAMPLE[1]);
    assert_eq!(client.step(EXAMPLE[1].as_bytes()).unwrap().unwrap(), EXAMPLE[2].as_bytes());
    assert_eq!(store.respond(&mut server, EXAMPLE[2]).unwrap(), EXAMPLE[3]);
    assert_eq!(client.step(EXAMPLE[3].as_bytes()), Ok(None));
}

#[test]
fn only_the_right_user_and_password_log_in() {
    for hash in Mechanism::ALL {
        let store = OneUser::new("a=2C,é", hash);
        for mechanism in [SaslMechanism::Scram(hash), SaslMechanism::Plain] {
            assert_eq!(store.log_in(mechanism, store.name, "pencil"), Ok(()));
            assert_eq!(store.log_in(mechanism, store.name, "pen"), Err(SaslError::WrongPassword));
            assert_eq!(store.log_in(mechanism, "other", "pencil"), Err(SaslError::UnknownUser));
        }
    }
}

#[test]
fn a_proof_counts_once_and_only_in_its_own_exchange() {
    let mut store = OneUser::new("user", Mechanism::Sha256);
    assert_eq!(store.respond(&mut store.challenged("new"), EXAMPLE[2]), Err(SaslError::WrongNonce));
    let adapted = EXAMPLE[2].replace(SERVER_NONCE, "new");
    assert_eq!(store.respond(&mut store.challenged("new"), &adapted), Err(SaslError::WrongPassword));

    let mut server = store.challenged(SERVER_NONCE);
    assert_eq!(store.respond(&mut server, &EXAMPLE[2].replace("biws", "eSws")), Err(SaslError::Malformed));
    assert_eq!(store.respond(&mut server, EXAMPLE[2]), Err(SaslError::Malformed), "no second attempt");

    let mut server = store.challenged(SERVER_NONCE);
    store.name = "renamed";
    assert_eq!(store.respond(&mut server, EXAMPLE[2]), Err(SaslError::UnknownUser));
}

#[test]
fn only_the_clients_own_nonce_may_be_repeated_in_front() {
    let (store, hash) = (OneUser::new("user", Mechanism::Sha256), Mechanism::Sha256);
    let key = hash.client_key(&salted_password(hash, b"pencil", &store.credential.salt, 4_096));
    for (prefix, expected) in [(CLIENT_NONCE, None), ("x", Some(SaslError::WrongNonce))] {
        let last = format!("c=biws,r={prefix}{CLIENT_NONCE}{SERVER_NONCE}");
        let proof = store.credential.mask(hash, &format!("{},{},{last}", &EXAMPLE[0][3..], EXAMPLE[1]), &key);
        let token = format!("{last},p={}", encode(proof));
        assert_eq!(store.respond(&mut store.challenged(SERVER_NONCE), &token).err(), expected);
    }
}

#[test]
fn an_unknown_user_gets_a_stable_challenge_of_the_usual_form() {
    let mut store = OneUser::new("user", Mechanism::Sha256);
    store.credential.iterations = 8_192;
    let challenge = |store: &OneUser, user: &str| {
        store.respond(&mut ServerExchange::new(SHA_256, "s".into()), &format!("n,,n={user},r=c")).unwrap()
    };
    let decoy = challenge(&store, "a");
    assert!(decoy.ends_with(",i=8192") && decoy.len() == challenge(&store, "user").len(), "{decoy}");
    assert_eq!(decoy, challenge(&store, "a"));
    assert_ne!(decoy, challenge(&store, "b"));
    store.decoy_key = b"another cluster";
    assert_ne!(decoy, challenge(&store, "a"));
}

#[test]
fn malformed_first_tokens_and_other_identities_are_refused() {
    let store = OneUser::new("user", Mechanism::Sha256);
    let scram = ["", "n,,n=user,r=", "n,,n=u=x,r=c", "p=x,,n=user,r=c", "n,a=root,n=user,r=c", "n,,m=x,n=user,r=c"];
    let plain = ["", "user\0pencil", "root\0user\0pencil", "\0user\0pencil\0", "\0user\0", "\0\0pencil"];
    for (mechanism, tokens) in [(SHA_256, scram), (SaslMechanism::Plain, plain)] {
        for token in tokens {
            assert!(store.respond(&mut ServerExchange::new(mechanism, "s".into()), token).is_err(), "{token:?}");
        }
    }
}

#[test]
fn the_client_refuses_a_bad_challenge_and_a_wrong_signature() {
    for (old, new) in [("4096", "1"), ("4096", "4000000000"), (CLIENT_NONCE, "x"), (SERVER_NONCE, "")] {
        assert!(example_client().step(EXAMPLE[1].replace(old, new).as_bytes()).is_err(), "{old} as {new}");
    }
    let mut client = example_client();
    client.step(EXAMPLE[1].as_bytes()).unwrap();
    assert_eq!(client.step(EXAMPLE[3].replace("6rri", "7rri").as_bytes()), Err(SaslError::WrongSignature));
}

#[test]
fn debug_output_hides_secrets() {
    let credential = OneUser::new("user", Mechanism::Sha256).credential;
    let shown = format!("{credential:?} {:?}", Secret::new("pencil".into()));
    assert_eq!(shown, "Credential { iterations: 4096, .. } [hidden]");
}

const SHA_256: SaslMechanism = SaslMechanism::Scram(Mechanism::Sha256);
const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
/// The test vector of RFC 7677 section 3.
const EXAMPLE: [&str; 4] = [
    "n,,n=user,r=rOprNGfwEbeRWgbNEkqO",
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
    "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
    "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
];
