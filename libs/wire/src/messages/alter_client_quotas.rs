//! AlterClientQuotas (key 49): sets and removes quotas (KIP-546).

message! {
    AlterClientQuotasRequest: AlterClientQuotas, 0..=1, flexible 1; {
        [0..] entries: Vec<QuotaAlteration>;
        [0..] validate_only: bool;
    }
}

structure! {
    QuotaAlteration {
        [0..] entity: Vec<EntityData>;
        [0..] ops: Vec<OpData>;
    }

    EntityData {
        [0..] entity_type: String;
        /// `None`: the default.
        [0.., null 0..] entity_name: Option<String> = Some(String::new());
    }

    OpData {
        [0..] key: String;
        [0..] value: f64;
        [0..] remove: bool;
    }
}

message! {
    AlterClientQuotasResponse: AlterClientQuotas, 0..=1, flexible 1; {
        [0..] throttle_time_ms: i32;
        [0..] entries: Vec<QuotaAlterationResult>;
    }
}

structure! {
    QuotaAlterationResult {
        [0..] error_code: i16;
        [0.., null 0..] error_message: Option<String> = Some(String::new());
        [0..] entity: Vec<EntityData>;
    }
}

impl EntityData {
    pub fn new((entity_type, name): (&str, Option<&str>)) -> EntityData {
        EntityData { entity_type: entity_type.to_owned(), entity_name: name.map(str::to_owned) }
    }

    /// The type and the name.
    pub fn pair(&self) -> (&str, Option<&str>) {
        (&self.entity_type, self.entity_name.as_deref())
    }
}
