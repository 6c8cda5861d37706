//! CreateAcls (key 30): adds ACLs.

message! {
    CreateAclsRequest: CreateAcls, 0..=3, flexible 2; {
        [0..] creations: Vec<AclCreation>;
    }
}

structure! {
    AclCreation {
        [0..] resource_type: i8;
        [0..] resource_name: String;
        [1..] resource_pattern_type: i8 = 3;
        [0..] principal: String;
        [0..] host: String;
        [0..] operation: i8;
        [0..] permission_type: i8;
    }
}

message! {
    CreateAclsResponse: CreateAcls, 0..=3, flexible 2; {
        [0..] throttle_time_ms: i32;
        [0..] results: Vec<AclCreationResult>;
    }
}

structure! {
    AclCreationResult {
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = Some(String::new());
    }
}
