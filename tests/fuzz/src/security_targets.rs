//! Targets for the parsers of logins and certificates.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair};
use thalweg_security::oauth::{KeySet, TokenRules};
use thalweg_security::principal_rules::PrincipalRules;
use thalweg_security::sasl::{ClientExchange, CredentialStore, SaslMechanism, ServerExchange, ServerStep};
use thalweg_security::scram::{Credential, Mechanism};
use thalweg_security::stores::{Passwords, Purpose};
use thalweg_security::{Secret, distinguished_name};

/// Each line is a token. No password fits the stored credential, so no input may log in.
pub fn sasl_tokens(data: &[u8]) {
    let store =
        Users(Credential { salt: vec![1; 16], stored_key: vec![0; 32], server_key: vec![0; 32], iterations: 1 });
    for mechanism in [SaslMechanism::Plain, SaslMechanism::Scram(Mechanism::Sha256), SaslMechanism::OAuthBearer] {
        let mut server = ServerExchange::new(mechanism, "s".to_owned());
        let (mut client, _) = ClientExchange::start(mechanism, "user", &Secret::new("p".to_owned()), "c".to_owned());
        for token in data.split(|byte| *byte == b'\n').take(3) {
            match server.step(token, &store) {
                Ok(ServerStep::Authenticated(_)) => panic!("a login without the password"),
                Ok(ServerStep::Check(check)) => assert!(check.run().is_err()),
                Ok(ServerStep::Challenge(challenge)) => assert!(challenge.len() < token.len() + 64),
                Ok(ServerStep::Validate(bearer)) => {
                    assert!(bearer.expose().bytes().all(|byte| byte.is_ascii_graphic()))
                }
                Err(_) => {}
            }
            assert!(client.step(token) != Ok(None) || !matches!(mechanism, SaslMechanism::Scram(_)));
        }
    }
}

/// The first line is a JWT's header. The second is read both as its claims and as a JWKS. Only the issuer's signature may pass.
pub fn access_tokens(data: &[u8]) {
    let mut lines = data.splitn(2, |byte| *byte == b'\n');
    let (header, body) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    let [issuer, forger] = [1, 2].map(|seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap());
    let message = [header, body].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    let token = |key: &Ed25519KeyPair| format!("{message}.{}", URL_SAFE_NO_PAD.encode(key.sign(message.as_bytes())));
    let x = URL_SAFE_NO_PAD.encode(issuer.public_key());
    let jwks = format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","kid":"a","x":"{x}"}}]}}"#);
    let (keys, now) = (KeySet::parse(jwks.as_bytes()).unwrap(), Duration::from_secs(1_000));
    let rules = TokenRules {
        issuer: Some("i".into()),
        audiences: vec!["a".into()],
        user_claim: "sub".into(),
        clock_skew: now / 10,
    };
    for forged in [token(&forger), format!("{message}."), String::from_utf8_lossy(data).into_owned()] {
        assert!(keys.validate(&forged, &rules, now).is_err());
    }
    for keys in [keys, KeySet::parse(body).unwrap_or_default()] {
        if let Ok(grant) = keys.validate(&token(&issuer), &rules, now) {
            assert!(!grant.lifetime.is_zero() && !grant.user.is_empty() && !grant.user.contains(char::is_control));
        }
    }
}

/// The input is read as a certificate, as a PEM file, as a DER subject and as mapping rules.
pub fn principal_names(data: &[u8]) {
    if let Some(claims) = thalweg_security::subject::Claims::parse(data) {
        assert!(!claims.subject.to_string().contains('\n') && claims.after_thirds(2) >= claims.not_before);
    }
    assert!(thalweg_security::certified::Certified::from_pem(data, &[]).is_err());
    for name in [distinguished_name::format(data), distinguished_name::subject(&data.into())].into_iter().flatten() {
        assert!(!name.contains('\0') && name.len() <= 4 * data.len());
    }
    if let Some(rules) = std::str::from_utf8(data).ok().and_then(|text| text.parse::<PrincipalRules>().ok()) {
        assert_ne!(rules.user("CN=orders,O=Example").as_deref(), Some(""));
    }
}

/// The input is read with the store's password, and without it, which skips the checksum and so reaches the keys.
pub fn key_stores(data: &[u8]) {
    let password = Some(Secret::new("changeit".to_owned()));
    let passwords = Passwords { trust_store: password.clone(), key_store: None, key: password };
    for purpose in [Purpose::Trust, Purpose::Identity] {
        assert!(passwords.count_entries(data, purpose).unwrap_or(0) <= data.len());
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
