//! AlterUserScramCredentials (key 51): sets and deletes credentials (KIP-554).

use bytes::Bytes;

message! {
    AlterUserScramCredentialsRequest: AlterUserScramCredentials, 0..=0, flexible 0; {
        [0..] deletions: Vec<ScramCredentialDeletion>;
        [0..] upsertions: Vec<ScramCredentialUpsertion>;
    }
}

structure! {
    ScramCredentialDeletion {
        [0..] name: String;
        [0..] mechanism: i8;
    }
}

structure! {
    ScramCredentialUpsertion {
        [0..] name: String;
        [0..] mechanism: i8;
        [0..] iterations: i32;
        [0..] salt: Bytes;
        [0..] salted_password: Bytes;
    }
}

message! {
    AlterUserScramCredentialsResponse: AlterUserScramCredentials, 0..=0, flexible 0; {
        [0..] throttle_time_ms: i32;
        [0..] results: Vec<AlterUserScramCredentialsResult>;
    }
}

structure! {
    AlterUserScramCredentialsResult {
        [0..] user: String;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = Some(String::new());
    }
}
