use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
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

fn key_set(keys: &[Value]) -> KeySet {
    KeySet::parse(json!({ "keys": keys }).to_string().as_bytes()).unwrap()
}

fn refusal(keys: &[Value], token: &str) -> String {
    key_set(keys).check(token, &rules(), Duration::from_secs(1_000)).unwrap_err().to_string()
}

#[test]
fn a_refusal_quotes_a_claim_only_under_the_issuers_signature() {
    for (claims, detail) in [
        (json!({"iss": "https://other/"}), r#"its iss is "https://other/", and the setting is "issuer""#),
        (json!({"aud": ["account", "a\nb"]}), r#"its aud is ["account","a\nb"], and the setting is "kafka""#),
        (json!({"aud": null}), r#"it has no aud, and the setting is "kafka""#),
        (json!({"aud": "x".repeat(9_000)}), r#"xxx..., and the setting is "kafka""#),
        (json!({"exp": 900}), "its exp is 900, and the time is 1000"),
        (json!({"sub": null}), "it has no sub"),
    ] {
        let signed = |seed| token(json!({}), claims.clone(), |message| key(seed).sign(message));
        let message = refusal(&[jwk(1)], &signed(1));
        assert!(message.ends_with(detail) && message.len() < 500, "{message}");
        assert!(signed(1).split('.').all(|part| !message.contains(part)), "{message}");
        assert_eq!(refusal(&[jwk(1)], &signed(2)), WrongSignature.to_string());
    }
}

#[test]
fn a_key_may_depart_from_the_standard_as_providers_do() {
    // This key has a character that the two alphabets of Base64 do not share.
    let seed = (1..).find(|seed| STANDARD.encode(key(*seed).public_key()).contains('+')).unwrap();
    let signed = token(json!({"kid": seed.to_string()}), json!({}), |message| key(seed).sign(message));
    for departure in [
        json!({"x": STANDARD.encode(key(seed).public_key()) + "\n"}),
        json!({"use": "", "alg": "", "key_ops": [], "x5c": []}),
        json!({"use": "jwt-svid", "alg": "Ed25519", "key_ops": ["sign"]}),
    ] {
        assert_eq!(validate(&[changed(jwk(seed), departure.clone())], &signed, &rules()), Ok(130), "{departure}");
    }
    assert!(!KeySet::parse(format!("\u{feff}{}", json!({"keys": [jwk(1)]})).as_bytes()).unwrap().is_empty());
}

#[test]
fn a_token_and_its_key_may_have_an_empty_id() {
    let signed = token(json!({"kid": ""}), json!({}), |message| key(1).sign(message));
    assert_eq!(validate(&[changed(jwk(1), json!({"kid": ""}))], &signed, &rules()), Ok(130));
    assert_eq!(validate(&[changed(jwk(2), json!({"kid": ""}))], &signed, &rules()), Err(WrongSignature));
}

#[test]
fn a_point_may_be_written_as_integers_or_in_a_certificate() {
    let (random, algorithm) = (SystemRandom::new(), &signature::ECDSA_P256_SHA256_FIXED_SIGNING);
    let mut pairs = std::iter::repeat_with(|| rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let pair = pairs.find(|pair| pair.public_key_raw()[1] == 0).unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&pair).unwrap();
    let key = EcdsaKeyPair::from_pkcs8(algorithm, &pair.serialize_der(), &random).unwrap();
    let signed = token(json!({"alg": "ES256"}), json!({}), |message| key.sign(&random, message).unwrap());

    let (x, y) = pair.public_key_raw()[1..].split_at(32);
    for point in [
        json!({"x": encode(&x[1..]), "y": encode([&[0][..], y].concat())}),
        json!({"x5c": [STANDARD.encode(certificate.der())]}),
    ] {
        let jwk = changed(json!({"kty": "EC", "crv": "P-256", "kid": "1"}), point.clone());
        assert_eq!(validate(&[jwk], &signed, &rules()), Ok(130), "{point}");
    }
}

#[test]
fn a_dropped_key_is_named_with_its_reason_also_when_a_token_uses_it() {
    let signed = token(json!({"alg": "ES512"}), json!({}), |_| "signature");
    for (change, reason, is_for_tokens) in [
        (json!({"kty": "EC", "crv": "P-521"}), r#"its crv "P-521" is not"#, true),
        (json!({"kty": "RSA", "n": encode([255; 128]), "e": "AQAB"}), "it has 1024 bits", true),
        (json!({"kty": "oct", "k": "c2VjcmV0"}), "it is a shared secret", true),
        (json!({"kty": null}), "its kty null is not", true),
        (json!({"x": "?"}), "its x is missing or is not Base64", true),
        (json!({"x": "AAAA"}), "its x has 3 bytes", true),
        (json!({"x": null}), "it has neither x nor x5c", true),
        (json!({"x": null, "x5c": ["AAAA"]}), "its x5c does not start with a certificate", true),
        (json!({"alg": "RS256"}), r#"its alg "RS256" is unknown or does not fit"#, true),
        (json!({"alg": "RSA-OAEP"}), r#"its alg "RSA-OAEP" is for encryption"#, false),
        (json!({"use": "enc"}), r#"its use is "enc""#, false),
    ] {
        let (keys, expected) = ([jwk(2), changed(jwk(1), change)], format!(r#"key "1" is dropped: {reason}"#));
        let set = key_set(&keys);
        assert_eq!((set.names(), set.dropped()[0].is_for_tokens), (vec![r#""2""#], is_for_tokens), "{expected}");
        assert!(refusal(&keys, &signed).contains(&expected), "{}", refusal(&keys, &signed));
    }

    let set = key_set(&vec![json!(null); 1_000]);
    assert!(set.dropped().len() < 100 && set.dropped()[1].to_string().starts_with("key number 2 is dropped"));
    assert!(KeySet::parse(br#"{"jwks_uri": "https://issuer/keys"}"#).unwrap_err().contains("https://issuer/keys"));
}
