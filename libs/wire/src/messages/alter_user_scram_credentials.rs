//! AlterUserScramCredentials (key 51): sets and deletes credentials (KIP-554).

use bytes::Bytes;

message! {
    AlterUserScramCredentialsRequest: AlterUserScramCredentials, 0..=0, flexible 0; {
        [0..] deletions: Vec<ScramCredentialDeletion>;
        [0..] upsertions: Vec<ScramCredentialUpsertion>;
        /// Thalweg's own: close the connections of the replaced passwords at once.
        [0.., tag 10000] closes_connections: bool;
        /// Thalweg's own. Some clients fail on an unknown tag, so the response has its own only on request.
        [0.., tag 10001] include_grace: bool;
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
        /// Thalweg's own: how long the connections of the replaced passwords stay open; -1: not stated.
        [0.., tag 10000] grace_ms: i64 = -1;
    }
}

structure! {
    AlterUserScramCredentialsResult {
        [0..] user: String;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = Some(String::new());
    }
}
