//! The caller, path and query of one request.

use std::borrow::Cow;

use axum::http::request::Parts;
use percent_encoding::percent_decode_str;
use thalweg_schema::Format;

use crate::client::Version;
use crate::server::Server;
use crate::server::error::{self, Error, Result, excerpt};
use crate::server::state::{Content, Outcome, Write};
use crate::{Caller, Operation};

pub(super) struct Call<'a> {
    pub server: &'a Server,
    pub caller: Caller,
    pub head: &'a Parts,
}

/// The versions or subjects that a list includes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Deleted {
    Without,
    With,
    Only,
}

impl Deleted {
    pub(super) fn admits(self, is_deleted: bool) -> bool {
        self == Deleted::With || is_deleted == (self == Deleted::Only)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Page {
    pub offset: usize,
    pub limit: usize,
}

impl Page {
    pub(super) fn of<T>(self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        items.into_iter().skip(self.offset).take(self.limit).collect()
    }
}

impl<'a> Call<'a> {
    pub(super) fn new(server: &'a Server, caller: Caller, head: &'a Parts) -> Call<'a> {
        Call { server, caller, head }
    }

    pub(super) fn may_read(&self, subject: &str) -> bool {
        self.caller.allows(Operation::Read, Some(subject))
    }

    /// An empty subject stands for the whole registry.
    pub(super) fn require(&self, operation: Operation, subject: &str) -> Result<()> {
        let subject = Some(subject).filter(|subject| !subject.is_empty());
        if self.caller.allows(operation, subject) { Ok(()) } else { Err(Error::denied(operation, subject)) }
    }

    /// For writes other than registrations, which need no checks outside the writer.
    pub(super) async fn write(&self, write: impl Fn() -> Write) -> Result<Outcome> {
        let submit = || self.server.writer.submit(write(), &self.caller);
        Ok(self.server.replica.confirmed(submit).await?.unwrap_or_default())
    }

    pub(super) fn header(&self, name: &str) -> Option<&'a str> {
        self.head.headers.get(name).map(|value| value.to_str().unwrap_or("?"))
    }

    /// Clients from the time of Java 8 refuse unknown fields. Newer clients expect a GUID without asking for it.
    pub(super) fn takes_guids(&self) -> bool {
        self.header(ACCEPTS_UNKNOWN_FIELDS).is_some()
            || !self.header("user-agent").is_some_and(|agent| agent.contains("Java/1."))
    }

    /// An empty value counts as none.
    pub(super) fn parameter(&self, name: &str) -> Option<Cow<'a, str>> {
        let mut pairs = url::form_urlencoded::parse(self.head.uri.query()?.as_bytes());
        pairs.find(|(key, value)| key == name && !value.is_empty()).map(|(_, value)| value)
    }

    /// Python's client writes `True`.
    pub(super) fn flag(&self, name: &str) -> Result<bool> {
        match self.parameter(name) {
            None => Ok(false),
            Some(value) if value.eq_ignore_ascii_case("false") => Ok(false),
            Some(value) if value.eq_ignore_ascii_case("true") => Ok(true),
            Some(_) => Err(Error::new(error::BAD_REQUEST, format!("The parameter {name} must be true or false."))),
        }
    }

    pub(super) fn deleted(&self) -> Result<Deleted> {
        // The second spelling is that of Python's client.
        Ok(match (self.flag("deletedOnly")? || self.flag("deleted_only")?, self.flag("deleted")?) {
            (true, _) => Deleted::Only,
            (false, true) => Deleted::With,
            (false, false) => Deleted::Without,
        })
    }

    /// A negative limit is no limit.
    pub(super) fn page(&self) -> Result<Page> {
        let number = |name: &str| match self.parameter(name).map(|value| value.parse::<i64>()) {
            Some(Ok(number)) => Ok(usize::try_from(number).ok()),
            Some(Err(_)) => Err(Error::new(error::BAD_REQUEST, format!("The parameter {name} must be a number."))),
            None => Ok(None),
        };
        Ok(Page { offset: number("offset")?.unwrap_or(0), limit: number("limit")?.unwrap_or(usize::MAX) })
    }

    /// A parameter with a subject or the start of one. It is empty if absent.
    pub(super) fn subject_parameter(&self, name: &str) -> Result<String> {
        let value = self.parameter(name).unwrap_or_default();
        Ok(in_default_context(value.strip_prefix(":*:").unwrap_or(&value))?.to_owned())
    }

    /// The schema's text in the form that the parameter `format` asks for.
    pub(super) async fn text<'c>(&self, id: i32, content: &'c Content) -> Result<Cow<'c, str>> {
        let format = self.parameter("format").unwrap_or_default().to_ascii_lowercase();
        let serialized = match (format.as_str(), content.format) {
            ("serialized", Format::Protobuf) => {
                self.server.parser.serialized(&self.server.replica, (id, content.digest)).await?
            }
            ("resolved", Format::Avro) if content.references.is_empty() => None,
            ("resolved", Format::Avro) | ("ignore_extensions", Format::Protobuf) => {
                let message = format!("The format {format} is not supported. Leave out the parameter.");
                return Err(Error::new(error::UNSUPPORTED, message));
            }
            // A client that does not know the schema's type yet may name a format of another type.
            ("" | "default" | "serialized" | "resolved" | "ignore_extensions", _) => None,
            _ => return Err(Error::new(error::UNSUPPORTED, format!("The format {} is unknown.", excerpt(&format)))),
        };
        Ok(serialized.map_or(Cow::Borrowed(&*content.text), Cow::Owned))
    }
}

pub(super) fn decode_segment(segment: &str) -> Result<Cow<'_, str>> {
    // The decoder passes a malformed escape through. Each valid one shortens the text by two bytes.
    let is_well_formed = |decoded: &Cow<'_, str>| decoded.len() + 2 * segment.matches('%').count() == segment.len();
    let decoded = percent_decode_str(segment).decode_utf8().ok().filter(is_well_formed);
    decoded.ok_or_else(|| Error::new(error::BAD_REQUEST, "The path is not UTF-8 in percent-encoding."))
}

pub(super) fn subject(name: &str) -> Result<&str> {
    let name = in_default_context(name)?;
    // No client could name "." or ".." in a path.
    if matches!(name, "" | "." | "..") || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        let rule = format!("1 to {NAME_BYTES_MAX} bytes without control characters, other than '.' and '..'");
        return Err(Error::new(error::INVALID_SUBJECT, format!("The subject is not valid. A subject has {rule}.")));
    }
    Ok(name)
}

/// The subject at the end of a path, or the empty string for the whole registry.
pub(super) fn scope<'a>(rest: &[&'a str]) -> Result<&'a str> {
    match rest {
        [] | [DEFAULT_CONTEXT] => Ok(""),
        [name, ..] => subject(name),
    }
}

pub(super) fn version(text: &str) -> Result<Version> {
    text.to_ascii_lowercase().parse().map_err(|_| {
        let start = format!("The specified version '{}' is not a valid version id.", excerpt(text));
        Error::new(error::INVALID_VERSION, format!("{start} Use a number from 1 to {}, or latest.", i32::MAX))
    })
}

fn in_default_context(name: &str) -> Result<&str> {
    let name = name.strip_prefix(DEFAULT_CONTEXT).unwrap_or(name);
    if name.starts_with(":.") || name.starts_with(":*:") { Err(no_contexts()) } else { Ok(name) }
}

pub(super) fn no_contexts() -> Error {
    Error::new(error::INVALID_SUBJECT, "Contexts other than the default one are not supported. Use a plain subject.")
}

pub(super) const ACCEPTS_UNKNOWN_FIELDS: &str = "confluent-accept-unknown-properties";
const DEFAULT_CONTEXT: &str = ":.:";
/// Of a subject and of a reference's name.
pub(super) const NAME_BYTES_MAX: usize = 1_024;
