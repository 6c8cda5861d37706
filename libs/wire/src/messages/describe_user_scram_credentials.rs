//! DescribeUserScramCredentials (key 50): users and their mechanisms (KIP-554).

message! {
    DescribeUserScramCredentialsRequest: DescribeUserScramCredentials, 0..=0, flexible 0; {
        [0.., null 0..] users: Option<Vec<UserName>> = Some(Vec::new());
    }
}

structure! {
    UserName {
        [0..] name: String;
    }
}

message! {
    DescribeUserScramCredentialsResponse: DescribeUserScramCredentials, 0..=0, flexible 0; {
        [0..] throttle_time_ms: i32;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = Some(String::new());
        [0..] results: Vec<DescribeUserScramCredentialsResult>;
    }
}

structure! {
    DescribeUserScramCredentialsResult {
        [0..] user: String;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = Some(String::new());
        [0..] credential_infos: Vec<CredentialInfo>;
    }
}

structure! {
    CredentialInfo {
        [0..] mechanism: i8;
        [0..] iterations: i32;
    }
}
