//! The message indexes that start a record: a count and that many positions, all zigzag varints.
//!
//! `protoc` gives the entry of each map a position among the nested messages. Java's serializers count the `message`
//! declarations in the registry's text. The two agree unless a `map<>` field precedes a nested message.

use std::collections::BTreeSet;

use prost::Message as _;
use prost::encoding::{decode_varint, encode_varint};
use prost_types::MessageOptions;

use super::descriptor::{Message, join};
use super::model::{Model, Shape};
use super::record::Budget;
use super::source::Parsed;
use super::to_json;
use crate::{Error, Result};

/// The full names of the map entries that precede another nested message and that the text declares as messages.
pub(super) type CountedEntries = BTreeSet<String>;

pub(super) fn counted_entries(parsed: &Parsed) -> CountedEntries {
    // The parser interprets the option only for `map<>`.
    let is_declared = |entry: &Message| {
        parsed.is_descriptor || MessageOptions::decode(&entry.options[..]).is_ok_and(|all| all.map_entry.is_none())
    };
    let mut counted = CountedEntries::new();
    let mut scopes = vec![(parsed.file.package().to_owned(), &parsed.file.messages)];
    while let Some((scope, messages)) = scopes.pop() {
        let last = messages.iter().rposition(|message| !message.is_map_entry()).unwrap_or(0);
        let entries = messages[..last].iter().filter(|message| message.is_map_entry() && is_declared(message));
        counted.extend(entries.map(|entry| join(&scope, entry.name())));
        scopes.extend(messages.iter().map(|message| (join(&scope, message.name()), &message.messages)));
    }
    counted
}

/// Returns the message and its bytes. If the two numberings name different messages, the bytes must fit only one.
pub(super) fn split<'a>(model: &Model, counted: &CountedEntries, payload: &'a [u8]) -> Result<(usize, &'a [u8])> {
    let by_text = follow(model, payload, |message| is_in_text(model, counted, message));
    match (by_text, follow(model, payload, |_| true)) {
        (Ok((one, body)), Ok((other, _))) if one != other => {
            let fits = |message| to_json::exact(model, message, &[body], &mut Budget::for_input(body.len())).is_ok();
            match (fits(one), fits(other)) {
                (true, false) => Ok((one, body)),
                (false, true) => Ok((other, body)),
                _ => Err(Error::InvalidRecord(format!(
                    "the record is {} or {}, because serializers number the messages after a map differently; \
                     declare nested messages before map fields",
                    model.short_name(one),
                    model.short_name(other)
                ))),
            }
        }
        (Ok(found), _) | (_, Ok(found)) => Ok(found),
        (Err(_), Err(_)) => follow(model, payload, |message| !is_entry(model, message)),
    }
}

fn follow<'a>(model: &Model, mut payload: &'a [u8], counts: impl Fn(usize) -> bool) -> Result<(usize, &'a [u8])> {
    let mut next = || {
        let number = decode_varint(&mut payload).ok().filter(|zigzag| zigzag % 2 == 0);
        number.and_then(|zigzag| usize::try_from(zigzag / 2).ok()).ok_or_else(|| {
            Error::InvalidRecord("the record does not start with valid Protobuf message indexes".to_owned())
        })
    };
    let count = next()?;
    let (mut message, mut candidates) = (0, &model.top);
    for _ in 0..count.max(1) {
        let index = if count == 0 { 0 } else { next()? };
        let found = candidates.iter().copied().filter(|candidate| counts(*candidate)).nth(index);
        message = (found.filter(|found| !is_entry(model, *found)))
            .ok_or_else(|| Error::InvalidRecord(format!("the schema has no message at index {index}")))?;
        candidates = &model.messages[message].nested;
    }
    Ok((message, payload))
}

/// Numbers the message as the text does.
pub(super) fn encode(model: &Model, counted: &CountedEntries, message: usize) -> Vec<u8> {
    let mut path = Vec::new();
    let mut candidates = &model.top;
    // A message comes before its nested messages, and those before its next sibling.
    while let Some(index) = candidates.iter().rposition(|candidate| *candidate <= message) {
        path.push(candidates[..index].iter().filter(|earlier| is_in_text(model, counted, **earlier)).count());
        candidates = &model.messages[candidates[index]].nested;
    }
    if path == [0] {
        return vec![0];
    }
    let mut bytes = Vec::new();
    [path.len()].iter().chain(&path).for_each(|number| encode_varint(*number as u64 * 2, &mut bytes));
    bytes
}

fn is_in_text(model: &Model, counted: &CountedEntries, message: usize) -> bool {
    !is_entry(model, message) || counted.contains(&model.messages[message].name)
}

fn is_entry(model: &Model, message: usize) -> bool {
    model.messages[message].shape == Shape::MapEntry
}
