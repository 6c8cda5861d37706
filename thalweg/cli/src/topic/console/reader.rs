//! Splits lines into records as Kafka's `LineMessageReader` does.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};

use bytes::Bytes;
use thalweg_admin::failure::Failure;
use thalweg_client::{Header, ProducerRecord};
use thalweg_common::text::printable;

use super::Properties;
use crate::shared::output::stdout;
use crate::topic::produce::split_key;

/// A line is `[HEADERS DELIMITER][KEY SEPARATOR]VALUE`.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    /// `None`: lines have no headers.
    headers_delimiter: Option<String>,
    headers_separator: String,
    header_key_separator: String,
    /// `None`: lines have no key.
    key_separator: Option<String>,
    null_marker: Option<String>,
    /// Whether a line may lack a part.
    ignores_errors: bool,
    /// The input and the output are a terminal.
    pub is_typed: bool,
}

impl Reader {
    pub(crate) fn new(properties: BTreeMap<String, String>) -> Result<Reader, Failure> {
        let mut properties = Properties(properties);
        let mut separator = |key: &str, default: &str| {
            let text = properties.text(key, default);
            if text.is_empty() { Err(Failure::usage(format!("{key} is empty"))) } else { Ok(text) }
        };
        let (key_separator, headers_delimiter) =
            (separator("key.separator", "\t")?, separator("headers.delimiter", "\t")?);
        let (headers_separator, header_key_separator) =
            (separator("headers.separator", ",")?, separator("headers.key.separator", ":")?);
        if headers_delimiter == headers_separator
            || [&headers_delimiter, &headers_separator].contains(&&header_key_separator)
        {
            return Err(Failure::usage(
                "headers.delimiter, headers.separator and headers.key.separator must all differ",
            ));
        }

        let reader = Reader {
            headers_delimiter: properties.flag("parse.headers", false)?.then_some(headers_delimiter),
            headers_separator,
            header_key_separator,
            key_separator: properties.flag("parse.key", false)?.then_some(key_separator),
            null_marker: properties.0.remove("null.marker"),
            ignores_errors: properties.flag("ignore.error", false)?,
            is_typed: io::stdin().is_terminal() && io::stdout().is_terminal(),
        };
        properties.note_unused();
        Ok(reader)
    }

    /// Asks for the next line.
    pub(crate) fn prompt(&self) {
        if self.is_typed {
            let mut out = stdout();
            // The records are sent without a prompt too.
            let _ = out.write_all(b">").and_then(|()| out.flush());
        }
    }

    /// Completes `template` from `line`, and prompts for the next.
    pub(crate) fn record(&self, line: Bytes, template: &ProducerRecord) -> Result<ProducerRecord, Failure> {
        let (headers, rest) = self.split(line, self.headers_delimiter.as_deref(), "headers.delimiter")?;
        let (key, value) = self.split(rest, self.key_separator.as_deref(), "key.separator")?;
        let mut record = template.clone();
        (record.key, record.value) = (key.and_then(|key| self.non_null(key)), self.non_null(value));

        let mut left = headers.and_then(|headers| self.non_null(headers));
        while let Some(headers) = left {
            let (first, rest) = split_key(headers, Some(self.headers_separator.as_bytes()));
            let pair;
            (pair, left) =
                first.map_or((rest.clone(), None), |first| (first, Some(rest).filter(|rest| !rest.is_empty())));
            record.headers.push(self.header(pair)?);
        }

        self.prompt();
        Ok(record)
    }

    fn header(&self, pair: Bytes) -> Result<Header, Failure> {
        let (key, value) = match self.split(pair, Some(&self.header_key_separator), "headers.key.separator")? {
            (Some(key), value) => (key, self.non_null(value)),
            (None, key) => (key, None),
        };
        let key = self.non_null(key).ok_or_else(|| Failure::failed("the key of a header cannot be the null.marker"))?;
        Ok(Header { key: String::from_utf8_lossy(&key).into_owned(), value })
    }

    /// The parts before and after the first `separator`, which the property `name` sets.
    fn split(&self, text: Bytes, separator: Option<&str>, name: &str) -> Result<(Option<Bytes>, Bytes), Failure> {
        match (split_key(text, separator.map(str::as_bytes)), separator) {
            ((None, _), Some(separator)) if !self.ignores_errors => Err(Failure::failed(format!(
                "the {name} \"{}\" is missing; add it, or --property ignore.error=true",
                printable(separator)
            ))),
            (parts, _) => Ok(parts),
        }
    }

    fn non_null(&self, part: Bytes) -> Option<Bytes> {
        Some(part).filter(|part| self.null_marker.as_ref().is_none_or(|marker| part != marker.as_bytes()))
    }
}
