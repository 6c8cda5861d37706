//! DescribeClientQuotas (key 48): lists quotas (KIP-546).

use super::alter_client_quotas::EntityData;

message! {
    DescribeClientQuotasRequest: DescribeClientQuotas, 0..=1, flexible 1; {
        [0..] components: Vec<ComponentData>;
        /// Leaves out entities with a part that no component names.
        [0..] strict: bool;
    }
}

structure! {
    ComponentData {
        [0..] entity_type: String;
        /// 0: this name, 1: the default, 2: any.
        [0..] match_type: i8;
        [0.., null 0..] r#match: Option<String> = Some(String::new());
    }
}

message! {
    DescribeClientQuotasResponse: DescribeClientQuotas, 0..=1, flexible 1; {
        [0..] throttle_time_ms: i32;
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = Some(String::new());
        [0.., null 0..] entries: Option<Vec<EntryData>> = Some(Vec::new());
    }
}

structure! {
    EntryData {
        [0..] entity: Vec<EntityData>;
        [0..] values: Vec<ValueData>;
    }

    ValueData {
        [0..] key: String;
        [0..] value: f64;
    }
}
