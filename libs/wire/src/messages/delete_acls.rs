//! DeleteAcls (key 31): removes the ACLs that match filters.

message! {
    DeleteAclsRequest: DeleteAcls, 0..=3, flexible 2; {
        [0..] filters: Vec<DeleteAclsFilter>;
    }
}

structure! {
    DeleteAclsFilter {
        [0..] resource_type_filter: i8;
        [0.., null 0..] resource_name_filter: Option<String> = Some(String::new());
        [1..] pattern_type_filter: i8 = 3;
        [0.., null 0..] principal_filter: Option<String> = Some(String::new());
        [0.., null 0..] host_filter: Option<String> = Some(String::new());
        [0..] operation: i8;
        [0..] permission_type: i8;
    }
}

message! {
    DeleteAclsResponse: DeleteAcls, 0..=3, flexible 2; {
        [0..] throttle_time_ms: i32;
        [0..] filter_results: Vec<DeleteAclsFilterResult>;
    }
}

structure! {
    DeleteAclsFilterResult {
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = Some(String::new());
        [0..] matching_acls: Vec<DeleteAclsMatchingAcl>;
    }
}

structure! {
    DeleteAclsMatchingAcl {
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = Some(String::new());
        [0..] resource_type: i8;
        [0..] resource_name: String;
        [1..] pattern_type: i8 = 3;
        [0..] principal: String;
        [0..] host: String;
        [0..] operation: i8;
        [0..] permission_type: i8;
    }
}
