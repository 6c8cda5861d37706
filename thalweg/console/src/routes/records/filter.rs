//! The records that a search selects.

use regex::bytes::Regex;
use serde_json::json;
use thalweg_client::Record;
use thalweg_common::conditions::Conditions;
use thalweg_common::record_schema::named;
use thalweg_common::text::shell_word;
use thalweg_schema::naming::Side;

use super::decoder::{Decoded, Decoder};
use crate::command_line::CommandLine;
use crate::error::{ApiError, Result};

pub struct Filter {
    key: Option<String>,
    contains: Option<(String, Regex)>,
    conditions: Option<(String, Conditions)>,
}

/// The key and value of a record, where they have a schema id.
pub struct Match {
    pub key: Option<Decoded>,
    pub value: Option<Decoded>,
}

impl Filter {
    pub fn new(key: Option<String>, contains: Option<String>, conditions: Option<String>) -> Result<Filter> {
        let conditions = conditions.map(|text| text.parse::<Conditions>().map(|all| (text, all))).transpose();
        let conditions = conditions.map_err(|error| ApiError::invalid(format!("where: {error}")))?;
        let contains = contains.map(|text| literal(&text).map(|regex| (text, regex))).transpose()?;
        Ok(Filter { key, contains, conditions })
    }

    pub fn is_empty(&self) -> bool {
        self.key.is_none() && self.contains.is_none() && self.conditions.is_none()
    }

    /// A key or value that can be decoded counts as its JSON. A key that is a JSON string also matches without its quotes.
    pub async fn select(&self, record: &Record, decoder: &mut Decoder) -> Option<Match> {
        let key = decoder.decode(named(record, Side::Key)).await;
        let key_json = Decoded::json_of(key.as_ref());
        let is_key = |wanted: &String| {
            record.key.as_deref() == Some(wanted.as_bytes())
                || key_json.is_some_and(|json| {
                    json == wanted || serde_json::from_str::<String>(json).is_ok_and(|text| text == *wanted)
                })
        };
        if !self.key.as_ref().is_none_or(is_key) {
            return None;
        }
        let value = decoder.decode(named(record, Side::Value)).await;
        let key_text = key_json.map(str::as_bytes).or(record.key.as_deref());
        let value_text = Decoded::json_of(value.as_ref()).map(str::as_bytes).or(record.value.as_deref());
        let has = |text: &Regex| {
            [key_text, value_text].into_iter().flatten().any(|field| text.is_match(field))
                || headers(record).any(|field| text.is_match(&field))
        };
        // Conditions cannot judge a value that failed to decode, so it is shown.
        let is_raw = value.as_ref().is_some_and(|value| value.json.is_err());
        let hold = if value.is_some() { Conditions::hold_for_decoded } else { Conditions::hold_for };
        let is_match = self.contains.as_ref().is_none_or(|(_, text)| has(text))
            && self.conditions.as_ref().is_none_or(|(_, all)| is_raw || hold(all, value_text.unwrap_or_default()));
        is_match.then_some(Match { key, value })
    }

    /// Completes `topic consume --json` with the flags and pipes that filter likewise.
    pub fn command(&self, mut line: CommandLine, is_decoded: bool) -> String {
        // Raw text is escaped in the output, and decoded JSON is not.
        let grep = |escaped: String, decoded: String| {
            let is_needed = is_decoded && decoded != escaped && !decoded.contains('\n');
            let other = if is_needed { format!(" -e {}", shell_word(&decoded)) } else { String::new() };
            format!(" | grep -Fe {}{other}", shell_word(&escaped))
        };
        let mut pipes = String::new();
        if let Some(key) = &self.key {
            pipes += &grep(format!("\"key\":{}", json!(key)), format!("\"key\":{key},"));
        }
        if let Some((text, _)) = &self.contains {
            let quoted = json!(text).to_string();
            pipes += &grep(quoted[1..quoted.len() - 1].to_owned(), text.clone());
        }
        line.switch("--decode", is_decoded);
        match &self.conditions {
            Some((text, _)) if is_decoded => line.option("--where", [text]),
            Some((_, all)) => pipes += &format!(" | jq -c {}", shell_word(&all.to_jq())),
            None => {}
        }
        line.text() + &pipes
    }
}

/// What reading a record counts against a budget.
pub fn cost_bytes(record: &Record) -> u64 {
    let fields = [record.key.clone(), record.value.clone()].into_iter().flatten().chain(headers(record));
    fields.map(|field| field.len() as u64).sum::<u64>() + RECORD_OVERHEAD_BYTES
}

fn headers(record: &Record) -> impl Iterator<Item = bytes::Bytes> {
    record.headers.iter().flat_map(|header| [Some(header.key), header.value]).flatten()
}

fn literal(text: &str) -> Result<Regex> {
    let regex = (text.len() <= SEARCH_BYTES_MAX).then(|| Regex::new(&regex::escape(text)).ok());
    regex.flatten().ok_or_else(|| ApiError::invalid(format!("contains takes at most {SEARCH_BYTES_MAX} bytes")))
}

const SEARCH_BYTES_MAX: usize = 1_024;
const RECORD_OVERHEAD_BYTES: u64 = 16;
