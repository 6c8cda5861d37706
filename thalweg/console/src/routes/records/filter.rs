//! Applies a search to records, with the decoder of a call.

use std::sync::Arc;

use thalweg_admin::failure::Failure;
use thalweg_admin::position::Position;
use thalweg_client::Record;
use thalweg_common::conditions::Conditions;
use thalweg_common::pattern::Pattern;
use thalweg_common::record_schema::named;
use thalweg_common::search::{Findings, Search, Text};
use thalweg_common::time;
use thalweg_schema::naming::Side;

use super::decoder::{Decoded, Decoder};
use crate::call::Call;
use crate::command_line::CommandLine;
use crate::error::{ApiError, Result};

pub(super) struct Filter {
    search: Arc<Search>,
    has_pattern: bool,
    /// Of the earlier steps, as the request has them.
    earlier: Findings,
    findings: Findings,
}

/// The key and value of a record, where they have a schema id.
pub(super) struct Match {
    pub key: Option<Decoded>,
    pub value: Option<Decoded>,
}

impl Filter {
    /// A time in `from` is the earliest timestamp.
    pub(super) fn read(call: &mut Call, from: Option<Position>) -> Result<Filter> {
        let (parameters, time_of) = (&mut call.parameters, |position: Position| position.time(time::now()));
        let to = parameters.parsed::<Position>("to")?.map(time_of);
        let to = to.map(|to| to.ok_or_else(|| ApiError::invalid("to takes a time or an age, such as 15m")));
        let (from, to) = (from.and_then(time_of), to.transpose()?);
        if from.zip(to).is_some_and(|(from, to)| to < from) {
            return Err(ApiError::invalid("the end time is before the start"));
        }

        let (text, pattern) = (parameters.text("contains")?, parameters.text("matches")?);
        for (name, given) in [("contains", &text), ("matches", &pattern)] {
            if given.as_ref().is_some_and(|text| text.len() > SEARCH_BYTES_MAX) {
                return Err(ApiError::invalid(format!("{name} takes at most {SEARCH_BYTES_MAX} bytes")));
            }
        }
        let pattern = pattern.map(|text| text.parse::<Pattern>()).transpose();
        let conditions = parameters.text("where")?.map(|text| text.parse::<Conditions>()).transpose();
        let search = Search {
            from,
            to,
            key: parameters.text("key")?,
            text: text.as_deref().map(Text::new),
            pattern: pattern.map_err(|error| ApiError::invalid(format!("matches: {error}")))?,
            conditions: conditions.map_err(|error| ApiError::invalid(format!("where: {error}")))?,
        };

        let findings = parameters.text("findings")?.map(|text| {
            let parsed = Some(&text).filter(|text| text.len() <= FINDINGS_BYTES_MAX);
            let parsed = parsed.and_then(|text| serde_json::from_str(text).ok());
            parsed.ok_or_else(|| ApiError::invalid("findings takes the findings of an earlier response"))
        });
        let (earlier, findings) = (findings.transpose()?.unwrap_or_default(), Findings::default());
        Ok(Filter { has_pattern: search.has_pattern(), search: Arc::new(search), earlier, findings })
    }

    /// Whether it selects every record after the start.
    pub(super) fn is_empty(&self) -> bool {
        !self.search.reads_contents() && self.search.to.is_none()
    }

    /// As [`Filter::select`], and decodes only if the search needs it.
    pub(super) async fn selects(&mut self, record: &Record, decoder: &mut Decoder) -> Result<bool> {
        if !self.search.reads_contents() {
            return Ok(self.search.has_time(record, &mut self.findings));
        }
        Ok(self.select(record, decoder).await?.is_some())
    }

    pub(super) async fn select(&mut self, record: &Record, decoder: &mut Decoder) -> Result<Option<Match>> {
        if !self.search.has_time(record, &mut self.findings) {
            return Ok(None);
        }
        let key = decoder.decode(named(record, Side::Key)).await;
        if !self.search.has_key(record, Decoded::decoding(key.as_ref()), &mut self.findings) {
            return Ok(None);
        }
        let json_bytes_before = decoder.json_bytes;
        let found = Match { key, value: decoder.decode(named(record, Side::Value)).await };

        // A regular expression can be slow, and this thread also serves Kafka's clients.
        if self.has_pattern {
            tokio::task::coop::consume_budget().await;
            if cost_bytes(record) + decoder.json_bytes - json_bytes_before > PATTERN_INLINE_BYTES_MAX {
                let (search, record) = (Arc::clone(&self.search), record.clone());
                let mut findings = std::mem::take(&mut self.findings);
                let job =
                    tokio::task::spawn_blocking(move || (found.checked(&search, &record, &mut findings), findings));
                let (found, findings) = job.await.map_err(|error| Failure::from(std::io::Error::from(error)))?;
                self.findings = findings;
                return Ok(found);
            }
        }
        Ok(found.checked(&self.search, record, &mut self.findings))
    }

    /// The warnings of all steps so far, and the next step's `findings`.
    pub(super) fn report(&self) -> (Vec<String>, String) {
        let mut all = Findings::default();
        all.add(&self.earlier);
        all.add(&self.findings);
        (all.warnings(&self.search), serde_json::json!(all).to_string())
    }

    /// Completes `topic consume --json` with the flags that filter likewise.
    pub(super) fn command(&self, mut line: CommandLine, is_decoded: bool) -> String {
        let Search { from: _, to, key, text, pattern, conditions } = &*self.search;
        line.option("--to", to.map(|time| format!("@{}", time.0)));
        line.option("--key", key);
        line.option("--contains", text.as_ref().map(Text::text));
        line.option("--matches", pattern.as_ref().map(Pattern::text));
        line.switch("--decode", is_decoded);
        line.option("--where", conditions.as_ref().map(Conditions::text));
        line.text()
    }
}

impl Match {
    fn checked(self, search: &Search, record: &Record, findings: &mut Findings) -> Option<Match> {
        let (key, value) = (Decoded::decoding(self.key.as_ref()), Decoded::decoding(self.value.as_ref()));
        search.has_contents(record, key, value, findings).then_some(self)
    }
}

/// What reading a record counts against a budget.
pub(super) fn cost_bytes(record: &Record) -> u64 {
    let length = |field: &Option<bytes::Bytes>| field.as_ref().map_or(0, bytes::Bytes::len);
    let header_bytes: usize = record.headers.iter().map(|header| header.key.len() + length(&header.value)).sum();
    (length(&record.key) + length(&record.value) + header_bytes) as u64 + RECORD_OVERHEAD_BYTES
}

const SEARCH_BYTES_MAX: usize = 1_024;
/// Enough for the most conditions that fit in their text.
const FINDINGS_BYTES_MAX: usize = 8 << 10;
const PATTERN_INLINE_BYTES_MAX: u64 = 4 << 10;
const RECORD_OVERHEAD_BYTES: u64 = 16;
