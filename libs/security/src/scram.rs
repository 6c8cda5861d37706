//! SCRAM's key derivation and stored credentials (RFC 5802 section 3, KIP-84). As in Kafka, passwords are not normalized.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::rand::{SecureRandom, SystemRandom};
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

/// The hash function of a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mechanism {
    Sha256,
    Sha512,
}

/// What a server stores in place of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: u32,
}

impl Mechanism {
    pub const ALL: [Mechanism; 2] = [Mechanism::Sha256, Mechanism::Sha512];

    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Sha256 => "SCRAM-SHA-256",
            Mechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    pub fn from_name(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// Its number in Kafka's APIs (KIP-554).
    pub fn code(self) -> i8 {
        match self {
            Mechanism::Sha256 => 1,
            Mechanism::Sha512 => 2,
        }
    }

    pub fn from_code(code: i8) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.code() == code)
    }

    /// The length of a salted password, a key or a proof.
    pub fn key_bytes(self) -> usize {
        self.algorithm().digest_algorithm().output_len()
    }

    pub(crate) fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithm(), key), message).as_ref().to_vec()
    }

    pub(crate) fn client_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hmac(salted_password, b"Client Key")
    }

    fn hash(self, message: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithm().digest_algorithm(), message).as_ref().to_vec()
    }

    fn algorithm(self) -> hmac::Algorithm {
        match self {
            Mechanism::Sha256 => hmac::HMAC_SHA256,
            Mechanism::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

impl Credential {
    pub fn from_salted_password(mechanism: Mechanism, salted: &[u8], salt: &[u8], iterations: u32) -> Credential {
        Credential {
            salt: salt.to_vec(),
            stored_key: mechanism.hash(&mechanism.client_key(salted)),
            server_key: mechanism.hmac(salted, b"Server Key"),
            iterations,
        }
    }

    /// Compares in constant time.
    pub(crate) fn accepts(&self, mechanism: Mechanism, client_key: &[u8]) -> bool {
        mechanism.hash(client_key).ct_eq(&self.stored_key).into()
    }

    /// XORs with the client signature, which turns a client key into a proof and back.
    pub(crate) fn mask(&self, mechanism: Mechanism, transcript: &str, bytes: &[u8]) -> Vec<u8> {
        let signature = mechanism.hmac(&self.stored_key, transcript.as_bytes());
        signature.iter().zip(bytes).map(|(a, b)| a ^ b).collect()
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

/// PBKDF2. Takes milliseconds, so a server calls it off its network threads.
pub fn salted_password(mechanism: Mechanism, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
    let algorithm = match mechanism {
        Mechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        Mechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = vec![0; mechanism.key_bytes()];
    pbkdf2::derive(algorithm, NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN), salt, password, &mut salted);
    salted
}

/// 24 bytes from the operating system's generator.
pub fn random_salt() -> Vec<u8> {
    let mut salt = vec![0; SALT_BYTES];
    SystemRandom::new().fill(&mut salt).expect("getrandom does not fail once the kernel has booted");
    salt
}

/// One side's part of the nonce of an exchange.
pub fn random_nonce() -> String {
    STANDARD.encode(random_salt())
}

/// The iteration counts that Kafka accepts.
pub const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
pub(crate) const SALT_BYTES: usize = 24;
