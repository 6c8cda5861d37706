//! One type for the released and the extended API keys.

use std::fmt;
use std::ops::RangeInclusive;

use thalweg_wire::codec::FieldSpec;
use thalweg_wire::{ApiKey, ExtendedApiKey, messages};

#[derive(Clone, Copy)]
pub struct Api {
    /// The carrier of an extended key.
    pub key: ApiKey,
    pub extended: Option<ExtendedApiKey>,
}

impl Api {
    pub fn served() -> impl Iterator<Item = Api> {
        let released = ApiKey::ALL.iter().filter(|key| key.accepted_versions().is_some()).map(|key| Api::from(*key));
        released.chain(ExtendedApiKey::ALL.iter().map(|key| Api::from(*key)))
    }

    pub fn code(self) -> i16 {
        self.extended.map_or(self.key.code(), ExtendedApiKey::code)
    }

    pub fn versions(self) -> RangeInclusive<i16> {
        self.extended.map(ExtendedApiKey::versions).or(self.key.accepted_versions()).unwrap()
    }

    pub fn is_flexible(self, version: i16) -> bool {
        self.key.is_flexible(version)
    }

    pub fn fields(self, is_request: bool) -> Vec<FieldSpec> {
        let name = format!("{self}{}", if is_request { "Request" } else { "Response" });
        let mut all = messages::all().into_iter().chain(messages::extended().into_iter().map(|(_, info)| info));
        (all.find(|info| info.name == name).unwrap().fields)()
    }
}

impl From<ApiKey> for Api {
    fn from(key: ApiKey) -> Api {
        Api { key, extended: None }
    }
}

impl From<ExtendedApiKey> for Api {
    fn from(key: ExtendedApiKey) -> Api {
        Api { key: key.carrier(), extended: Some(key) }
    }
}

impl fmt::Display for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.extended.map_or(self.key.name(), ExtendedApiKey::name))
    }
}
