//! The JSON bodies that the client sends and receives.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize};
use thalweg_schema::Format;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

impl Reference {
    pub fn new(name: impl Into<String>, subject: impl Into<String>, version: i32) -> Reference {
        Reference { name: name.into(), subject: subject.into(), version }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Definition {
    #[serde(rename = "schemaType", default, deserialize_with = "null_as_default")]
    pub format: Format,
    #[serde(rename = "schema")]
    pub text: String,
    #[serde(default, deserialize_with = "null_as_default", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
}

impl Definition {
    pub fn new(format: Format, text: impl Into<String>, references: Vec<Reference>) -> Definition {
        Definition { format, text: text.into(), references }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SubjectVersion {
    pub subject: String,
    pub version: i32,
    pub id: i32,
    #[serde(flatten)]
    pub definition: Definition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Version {
    Latest,
    Number(i32),
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Version::Latest => formatter.write_str("latest"),
            Version::Number(number) => number.fmt(formatter),
        }
    }
}

impl FromStr for Version {
    type Err = String;

    fn from_str(text: &str) -> Result<Version, String> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Version::Number(number)),
            _ if text == "latest" || text == "-1" => Ok(Version::Latest),
            _ => Err("a version is a number from 1, or latest".to_owned()),
        }
    }
}

fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}
