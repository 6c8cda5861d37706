//! DescribeAcls (key 29): the ACLs that match a filter.

message! {
    DescribeAclsRequest: DescribeAcls, 0..=3, flexible 2; {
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
    DescribeAclsResponse: DescribeAcls, 0..=3, flexible 2; {
        [0..] throttle_time_ms: i32;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = Some(String::new());
        [0..] resources: Vec<DescribeAclsResource>;
    }
}

structure! {
    DescribeAclsResource {
        [0..] resource_type: i8;
        [0..] resource_name: String;
        [1..] pattern_type: i8 = 3;
        [0..] acls: Vec<AclDescription>;
    }
}

structure! {
    AclDescription {
        [0..] principal: String;
        [0..] host: String;
        [0..] operation: i8;
        [0..] permission_type: i8;
    }
}
