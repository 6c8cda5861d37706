//! The records that a search selects.

use regex::bytes::Regex;
use serde_json::json;
use thalweg_client::Record;

use crate::common::conditions::Conditions;
use crate::common::text::shell_word;
use crate::console::error::{ApiError, Result};

pub struct Filter {
    key: Option<String>,
    contains: Option<(String, Regex)>,
    conditions: Option<Conditions>,
}

impl Filter {
    pub fn new(key: Option<String>, contains: Option<String>, conditions: Option<Conditions>) -> Result<Filter> {
        let contains = contains.map(|text| literal(&text).map(|regex| (text, regex))).transpose()?;
        Ok(Filter { key, contains, conditions })
    }

    pub fn is_empty(&self) -> bool {
        self.key.is_none() && self.contains.is_none() && self.conditions.is_none()
    }

    pub fn matches(&self, record: &Record) -> bool {
        self.key.as_ref().is_none_or(|key| record.key.as_deref() == Some(key.as_bytes()))
            && self.contains.as_ref().is_none_or(|(_, text)| fields(record).any(|field| text.is_match(&field)))
            && self.conditions.as_ref().is_none_or(|all| all.hold_for(record.value.as_deref().unwrap_or_default()))
    }

    /// The commands that filter the output of `topic consume --json` likewise, each after a pipe.
    pub fn pipeline(&self) -> String {
        // The patterns are escaped as the JSON output is.
        let key = self.key.as_ref().map(|key| format!("\"key\":{}", json!(key)));
        let text = self.contains.as_ref().map(|(text, _)| json!(text).to_string());
        let text = text.map(|quoted| quoted[1..quoted.len() - 1].to_owned());
        let greps = key.iter().chain(&text).map(|pattern| format!(" | grep -Fe {}", shell_word(pattern)));
        greps.chain(self.conditions.iter().map(|all| format!(" | jq -c {}", shell_word(&all.to_jq())))).collect()
    }
}

/// What reading a record counts against a budget.
pub fn cost_bytes(record: &Record) -> u64 {
    fields(record).map(|field| field.len() as u64).sum::<u64>() + RECORD_OVERHEAD_BYTES
}

fn fields(record: &Record) -> impl Iterator<Item = bytes::Bytes> {
    let headers = record.headers.iter().flat_map(|header| [Some(header.key), header.value]);
    [record.key.clone(), record.value.clone()].into_iter().chain(headers).flatten()
}

fn literal(text: &str) -> Result<Regex> {
    let regex = (text.len() <= SEARCH_BYTES_MAX).then(|| Regex::new(&regex::escape(text)).ok());
    regex.flatten().ok_or_else(|| ApiError::invalid(format!("contains takes at most {SEARCH_BYTES_MAX} bytes")))
}

const SEARCH_BYTES_MAX: usize = 1_024;
const RECORD_OVERHEAD_BYTES: u64 = 16;
