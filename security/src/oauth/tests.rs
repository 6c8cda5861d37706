use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

use super::TokenError::*;
use super::*;

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// A null removes the field.
fn changed(mut object: Value, changes: Value) -> Value {
    let fields = object.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    object
}

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn jwk(seed: u8) -> Value {
    json!({"kty": "OKP", "crv": "Ed25519", "kid": seed.to_string(), "x": encode(key(seed).public_key())})
}

fn token<S: AsRef<[u8]>>(header: Value, claims: Value, sign: impl Fn(&[u8]) -> S) -> String {
    let header = changed(json!({"alg": "EdDSA", "kid": "1"}), header);
    let claims = changed(json!({"iss": "issuer", "aud": "kafka", "sub": "orders", "exp": 1_100}), claims);
    let message = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
    format!("{message}.{}", encode(sign(message.as_bytes())))
}

fn rules() -> TokenRules {
    let (issuer, audiences) = (Some("issuer".to_owned()), vec!["kafka".to_owned()]);
    TokenRules { issuer, audiences, user_claim: "sub".to_owned(), clock_skew: Duration::from_secs(30) }
}

/// The seconds that the token has left at the time 1,000.
fn validate(keys: &[Value], token: &str, rules: &TokenRules) -> Result<u64, TokenError> {
    let keys = KeySet::parse(json!({ "keys": keys }).to_string().as_bytes()).unwrap();
    keys.validate(token, rules, Duration::from_secs(1_000)).map(|grant| grant.lifetime.as_secs())
}

#[test]
fn each_claim_is_required_and_checked() {
    let check = |claims, rules| validate(&[jwk(1)], &token(json!({}), claims, |message| key(1).sign(message)), &rules);
    for (claims, expected) in [
        (json!({"aud": ["other", "kafka"], "nbf": 1_030}), Ok(130)),
        (json!({"exp": 971.5}), Ok(1)),
        (json!({"exp": 970}), Err(Expired)),
        (json!({"exp": null}), Err(Expired)),
        (json!({"exp": "1100"}), Err(Expired)),
        (json!({"exp": 1e300}), Err(Expired)),
        (json!({"nbf": 1_031}), Err(NotYetValid)),
        (json!({"iss": "issuer/"}), Err(WrongIssuer)),
        (json!({"iss": null}), Err(WrongIssuer)),
        (json!({"aud": "other"}), Err(WrongAudience)),
        (json!({"aud": []}), Err(WrongAudience)),
        (json!({"aud": null}), Err(WrongAudience)),
        (json!({"sub": null}), Err(NoUser)),
        (json!({"sub": "a\nb"}), Err(NoUser)),
    ] {
        assert_eq!(check(claims.clone(), rules()), expected, "{claims}");
    }
    assert_eq!(check(json!({}), TokenRules { audiences: Vec::new(), ..rules() }), Ok(130));
    assert_eq!(check(json!({}), TokenRules { user_claim: "azp".to_owned(), ..rules() }), Err(NoUser));
}

#[test]
fn the_header_cannot_choose_an_algorithm_or_key_outside_the_set() {
    let public = *key(1).public_key();
    let keys = [json!({"kty": "oct", "kid": "1", "k": encode(public)}), jwk(1), jwk(2)];
    let signed = |header, seed| token(header, json!({}), |message| key(seed).sign(message));
    let hmac = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, public.as_ref());
    for (token, expected) in [
        (signed(json!({"kid": null}), 2), Ok(130)),
        (signed(json!({}), 2), Err(WrongSignature)),
        (signed(json!({"kid": null, "jwk": jwk(3)}), 3), Err(WrongSignature)),
        (signed(json!({"kid": "3"}), 3), Err(UnknownKey)),
        (signed(json!({"alg": "ES256"}), 1), Err(WrongAlgorithm)),
        (signed(json!({"crit": ["x"], "x": 1}), 1), Err(Malformed)),
        (token(json!({}), json!({}), |_| ""), Err(WrongSignature)),
        (token(json!({"alg": "none"}), json!({}), |_| ""), Err(Malformed)),
        (token(json!({"alg": "HS256"}), json!({}), |message| ring::hmac::sign(&hmac, message)), Err(WrongAlgorithm)),
    ] {
        assert_eq!(validate(&keys, &token, &rules()), expected, "{token}");
    }
    for restriction in [json!({"use": "enc"}), json!({"alg": "RS256"}), json!({"key_ops": ["encrypt"]})] {
        assert_eq!(validate(&[changed(jwk(1), restriction)], &signed(json!({}), 1), &rules()), Err(UnknownKey));
    }
}

#[test]
fn both_ecdsa_curves_verify() {
    let random = SystemRandom::new();
    for (bits, algorithm) in
        [(256, &signature::ECDSA_P256_SHA256_FIXED_SIGNING), (384, &signature::ECDSA_P384_SHA384_FIXED_SIGNING)]
    {
        let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).unwrap();
        let (x, y) = key.public_key().as_ref()[1..].split_at(bits / 8);
        let jwk = json!({"kty": "EC", "crv": format!("P-{bits}"), "kid": "1", "x": encode(x), "y": encode(y)});
        let token =
            token(json!({"alg": format!("ES{bits}")}), json!({}), |message| key.sign(&random, message).unwrap());
        assert_eq!(validate(&[jwk], &token, &rules()), Ok(130));
    }
}
