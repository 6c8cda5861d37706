//! Targets for the parsers of logins and certificates.

use thalweg_security::principal_rules::PrincipalRules;
use thalweg_security::sasl::{ClientExchange, CredentialStore, SaslMechanism, ServerExchange, ServerStep};
use thalweg_security::scram::{Credential, Mechanism};
use thalweg_security::{Secret, distinguished_name};

/// Each line is a token. No password fits the stored credential, so no input may log in.
pub fn sasl_tokens(data: &[u8]) {
    let store =
        Users(Credential { salt: vec![1; 16], stored_key: vec![0; 32], server_key: vec![0; 32], iterations: 1 });
    for mechanism in [SaslMechanism::Plain, SaslMechanism::Scram(Mechanism::Sha256)] {
        let mut server = ServerExchange::new(mechanism, "s".to_owned());
        let (mut client, _) = ClientExchange::start(mechanism, "user", &Secret::new("p".to_owned()), "c".to_owned());
        for token in data.split(|byte| *byte == b'\n').take(3) {
            match server.step(token, &store) {
                Ok(ServerStep::Authenticated(_)) => panic!("a login without the password"),
                Ok(ServerStep::Check(check)) => assert!(check.run().is_err()),
                Ok(ServerStep::Challenge(challenge)) => assert!(challenge.len() < token.len() + 64),
                Err(_) => {}
            }
            assert!(client.step(token) != Ok(None) || mechanism == SaslMechanism::Plain);
        }
    }
}

/// The input is read both as a DER subject and as mapping rules.
pub fn principal_names(data: &[u8]) {
    if let Some(name) = distinguished_name::format(data) {
        assert!(!name.contains('\0') && name.len() <= 4 * data.len());
    }
    if let Some(rules) = std::str::from_utf8(data).ok().and_then(|text| text.parse::<PrincipalRules>().ok()) {
        assert_ne!(rules.user("CN=orders,O=Example").as_deref(), Some(""));
    }
}

struct Users(Credential);

impl CredentialStore for Users {
    fn credential(&self, user: &str, _: Mechanism) -> Option<&Credential> {
        (user == "user").then_some(&self.0)
    }

    fn sample(&self, _: Mechanism) -> Option<&Credential> {
        Some(&self.0)
    }

    fn decoy_key(&self) -> &[u8] {
        b"key"
    }
}
