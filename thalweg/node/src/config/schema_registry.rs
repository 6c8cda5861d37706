//! The `[schema_registry]` section and the value of `--schema-registry`.

use std::net::SocketAddr;
use std::str::FromStr;

use serde::Deserialize;
use thalweg_common::values;

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SchemaRegistrySection {
    pub listen: RegistryAddress,
    /// The node starts without the registry if it cannot serve it.
    pub optional: bool,
}

/// `None` for `off`.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(try_from = "String")]
pub struct RegistryAddress(pub Option<SocketAddr>);

impl FromStr for RegistryAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<RegistryAddress, String> {
        if text.trim().eq_ignore_ascii_case("off") {
            return Ok(RegistryAddress(None));
        }
        values::socket_address(text).map(|address| RegistryAddress(Some(address))).map_err(|cause| cause + ", or off")
    }
}

impl TryFrom<String> for RegistryAddress {
    type Error = String;

    fn try_from(text: String) -> Result<RegistryAddress, String> {
        text.parse()
    }
}

impl SchemaRegistrySection {
    /// The section's keys, as in a file.
    pub fn to_toml(self) -> String {
        let listen = self.listen.0.map_or_else(|| "off".to_owned(), |address| address.to_string());
        format!("listen = \"{listen}\"\noptional = {}\n", self.optional)
    }
}
