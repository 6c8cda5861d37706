mod compatibility;
mod generate;
mod records;
mod schemas;

use crate::{Format, Schema, SchemaSource};

/// The texts of these tests have `'` for `"`.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse_with(text: &str, references: &[&str]) -> crate::Result<Schema> {
    let texts: Vec<String> = references.iter().map(|text| json(text)).collect();
    let sources: Vec<SchemaSource<'_>> = texts.iter().map(|text| SchemaSource::new("other", text)).collect();
    Schema::parse(Format::Avro, &json(text), &sources)
}

fn schema(text: &str) -> Schema {
    parse_with(text, &[]).unwrap_or_else(|error| panic!("{error} in {text}"))
}

/// Each of `fields` is a field's name, a space, and its type with any further attributes.
fn record(name: &str, fields: &[&str]) -> String {
    let fields = fields.iter().map(|field| field.split_once(' ').unwrap());
    let fields: Vec<String> = fields.map(|(name, rest)| format!("{{'name':'{name}','type':{rest}}}")).collect();
    format!("{{'type':'record','name':'{name}','fields':[{}]}}", fields.join(","))
}

/// A union of the records `T0` to `T{count}`, of which each has `fields` with `@` for the record before it.
fn chain(first: &[&str], fields: &[&str], count: usize) -> String {
    let links = (1..=count).map(|link| record(&format!("T{link}"), fields).replace('@', &format!("'T{}'", link - 1)));
    format!("[{},{}]", record("T0", first), links.collect::<Vec<_>>().join(","))
}

fn last_of_chain(first: &[&str], fields: &[&str], count: usize) -> Schema {
    parse_with(&format!("'T{count}'"), &[&chain(first, fields, count)]).unwrap()
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: crate::Result<T>, expected: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(&json(expected)), "{message}");
}
