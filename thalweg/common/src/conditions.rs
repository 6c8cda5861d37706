//! Conditions on the fields of a JSON value, such as `customer.id == 42 and total > 100`.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Number, Value, json};

/// All must hold. A value that is not JSON matches none, and a missing field counts as null.
#[derive(Clone, Debug)]
pub struct Conditions(Vec<Condition>);

#[derive(Clone, Debug)]
struct Condition {
    /// Strings for the fields of objects, and numbers for the items of arrays.
    path: Vec<Value>,
    /// One of [`OPERATORS`], but never `=`.
    operator: &'static str,
    /// Never an array or an object.
    operand: Value,
}

impl Conditions {
    pub fn hold_for(&self, json: &[u8]) -> bool {
        self.hold(json, false)
    }

    /// A string that holds a number also compares with numbers, because decoders quote 64-bit integers and decimals.
    pub fn hold_for_decoded(&self, json: &[u8]) -> bool {
        self.hold(json, true)
    }

    fn hold(&self, json: &[u8], has_quoted_numbers: bool) -> bool {
        self.0.iter().all(|condition| {
            let mut parser = serde_json::Deserializer::from_slice(json);
            let field = Select(&condition.path).deserialize(&mut parser);
            let Ok(field) = field.and_then(|field| parser.end().map(|()| field)) else { return false };
            let quoted = field.as_str().filter(|_| has_quoted_numbers && condition.operand.is_number());
            condition.holds_for(&quoted.and_then(|text| text.parse().ok()).map_or(field, Value::Number))
        })
    }

    /// The same filter for the lines of `topic consume --json`.
    pub fn to_jq(&self) -> String {
        let tests: Vec<String> = self.0.iter().map(Condition::to_jq).collect();
        format!("select(.payload | fromjson? | {})", tests.join(" and "))
    }
}

impl Condition {
    fn holds_for(&self, field: &Value) -> bool {
        let order = match (field, &self.operand) {
            (Value::String(field), Value::String(part)) if self.operator == "contains" => return field.contains(part),
            (Value::String(field), Value::String(operand)) => Some(field.cmp(operand)),
            (Value::Number(field), Value::Number(operand)) => compare(field, operand),
            (field, operand) => (field == operand).then_some(Ordering::Equal),
        };
        match order {
            Some(Ordering::Less) => ["<", "<=", "!="].contains(&self.operator),
            Some(Ordering::Equal) => ["==", "<=", ">="].contains(&self.operator),
            Some(Ordering::Greater) => [">", ">=", "!="].contains(&self.operator),
            None => self.operator == "!=",
        }
    }

    fn to_jq(&self) -> String {
        let Condition { path, operator, operand } = self;
        let field = format!("[getpath({})?][0]", json!(path));
        let of_type = if operand.is_string() { "string" } else { "number" };
        match *operator {
            "==" | "!=" => format!("{field} {operator} {operand}"),
            "contains" => format!("({field} | type == \"string\" and contains({operand}))"),
            _ => format!("({field} | type == \"{of_type}\" and . {operator} {operand})"),
        }
    }
}

/// Exact for 64-bit integers, such as ids.
fn compare(a: &Number, b: &Number) -> Option<Ordering> {
    match (a.as_i128(), b.as_i128()) {
        (Some(a), Some(b)) => Some(a.cmp(&b)),
        _ => a.as_f64()?.partial_cmp(&b.as_f64()?),
    }
}

impl FromStr for Conditions {
    type Err = String;

    fn from_str(text: &str) -> Result<Conditions, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("the conditions have more than {TEXT_BYTES_MAX} bytes"));
        }
        let (mut parser, mut conditions) = (Parser { rest: text }, Vec::new());
        let expected = loop {
            match parser.condition() {
                Ok(condition) => conditions.push(condition),
                Err(expected) => break expected,
            }
            parser.skip_spaces();
            if parser.rest.is_empty() {
                return Ok(Conditions(conditions));
            }
            if !parser.take("and ") && !parser.take("&&") {
                break "'and'";
            }
        };
        let place = if parser.rest.is_empty() { "the end".to_owned() } else { format!("'{:.40}'", parser.rest) };
        Err(format!(
            "expected {expected} at {place}; write conditions such as: customer.id == 42 and status != \"paid\""
        ))
    }
}

/// An error names what was expected at `rest`.
struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn condition(&mut self) -> Result<Condition, &'static str> {
        self.skip_spaces();
        let path = self.path().ok_or("a field")?;
        self.skip_spaces();
        let operator = OPERATORS.into_iter().find(|one| self.take(one)).ok_or("==, !=, <, <=, >, >= or contains")?;
        let operator = if operator == "=" { "==" } else { operator };
        self.skip_spaces();
        let start = self.rest;
        let operand = self.operand(operator == "contains").ok_or("a value")?;
        if !matches!(operator, "==" | "!=") && !operand.is_string() && !operand.is_number() {
            self.rest = start;
            return Err("a number or a string");
        }
        Ok(Condition { path, operator, operand })
    }

    fn path(&mut self) -> Option<Vec<Value>> {
        // JSONPath and jq begin with these.
        let _ = self.take("$.") || self.take(".");
        let mut path = Vec::new();
        loop {
            if self.take("[") {
                path.push(
                    self.quoted().map(Value::from).or_else(|| Some(self.word("]")?.parse::<u32>().ok()?.into()))?,
                );
                self.take("]").then_some(())?;
            } else if path.is_empty() || self.take(".") {
                path.push(self.quoted().or_else(|| self.word(".[]=!<>\"'").map(str::to_owned))?.into());
            } else {
                return Some(path);
            }
        }
    }

    /// A word that is not a number, a boolean or null needs no quotes.
    fn operand(&mut self, is_text: bool) -> Option<Value> {
        if self.rest.starts_with(['"', '\'', '[', '{', '=', '<', '>', '~']) {
            return self.quoted().map(Value::from);
        }
        let word = self.word("")?;
        Some(serde_json::from_str(word).ok().filter(|_| !is_text).unwrap_or_else(|| word.into()))
    }

    /// A JSON string, or text in single quotes.
    fn quoted(&mut self) -> Option<String> {
        if let Some((text, rest)) = self.rest.strip_prefix('\'').and_then(|rest| rest.split_once('\'')) {
            self.rest = rest;
            return Some(text.to_owned());
        }
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let text = strings.next()?.ok()?;
        self.rest = &self.rest[strings.byte_offset()..];
        Some(text)
    }

    /// Up to white space or one of `ends`; not empty.
    fn word(&mut self, ends: &str) -> Option<&'a str> {
        let length = self.rest.find(|c: char| c.is_whitespace() || ends.contains(c)).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(length);
        self.rest = rest;
        Some(word).filter(|word| !word.is_empty())
    }

    /// Ignores case.
    fn take(&mut self, token: &str) -> bool {
        let found = self.rest.split_at_checked(token.len()).filter(|(head, _)| head.eq_ignore_ascii_case(token));
        found.inspect(|(_, rest)| self.rest = rest).is_some()
    }

    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start();
    }
}

/// Extracts the field at a path without building the document, which can be a hundred times as large as its text.
/// An array or an object there becomes an empty array, which equals no operand.
struct Select<'a>(&'a [Value]);

impl Select<'_> {
    fn if_selected(&self, value: impl Into<Value>) -> Value {
        if self.0.is_empty() { value.into() } else { Value::Null }
    }
}

impl<'de> DeserializeSeed<'de> for Select<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Select<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(self.if_selected(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(self.if_selected(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(self.if_selected(value))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(self.if_selected(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(self.if_selected(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let (mut found, wanted) = (self.if_selected(json!([])), self.0.first().and_then(Value::as_u64));
        for index in 0.. {
            if wanted == Some(index) {
                let Some(item) = items.next_element_seed(Select(&self.0[1..]))? else { break };
                found = item;
            } else if items.next_element::<IgnoredAny>()?.is_none() {
                break;
            }
        }
        Ok(found)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let (mut found, wanted) = (self.if_selected(json!([])), self.0.first().and_then(Value::as_str));
        while let Some(name) = fields.next_key::<String>()? {
            if wanted == Some(name.as_str()) {
                found = fields.next_value_seed(Select(&self.0[1..]))?;
            } else {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

/// An operator precedes its prefixes.
const OPERATORS: [&str; 8] = ["==", "!=", "<=", ">=", "=", "<", ">", "contains"];
const TEXT_BYTES_MAX: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(conditions: &str, json: &str) -> bool {
        conditions.parse::<Conditions>().unwrap().hold_for(json.as_bytes())
    }

    #[test]
    fn fields_are_compared_by_type() {
        let order = r#"{"id": 9007199254740993, "total": 10.0, "paid": false, "a.b": "x and y", "zip": "01067",
            "items": [{"sku": "é-1"}, {"sku": "b"}], "note": null}"#;
        for condition in [
            "id == 9007199254740993",
            "id>9007199254740992",
            "total = 10 AND total <= 1e1 && total > -3",
            "$.paid == false and .paid != null",
            r#""a.b" == "x and y" and ['a.b'] contains 'and'"#,
            "items[0].sku == é-1 and items[1].sku >= b",
            "zip == 01067 and zip contains 106",
            "note == null and missing.deep[3] == null and items[2] == null and total.x != 1",
            "items != null",
        ] {
            assert!(holds(condition, order), "{condition}");
        }
        for condition in [
            "id == 9007199254740992",
            r#"total == "10""#,
            "total == 10 and paid == true",
            "missing < 1",
            "zip > 1",
            "total contains 1",
            "items.sku == b",
        ] {
            assert!(!holds(condition, order), "{condition}");
        }
    }

    #[test]
    fn quoted_numbers_are_numbers_only_in_decoded_values() {
        let json = r#"{"id": "9007199254740993", "total": "12.50"}"#;
        let holds_decoded = |text: &str| text.parse::<Conditions>().unwrap().hold_for_decoded(json.as_bytes());
        assert!(holds_decoded(r#"id == 9007199254740993 and total > 9 and total == 12.5 and total == "12.50""#));
        assert!(!holds_decoded("id == 9007199254740992") && !holds("total > 9", json));
    }

    #[test]
    fn a_value_that_is_not_json_matches_nothing() {
        for json in ["", "text", r#"{"a": 1"#, r#"{"a": 1} x"#, &"[".repeat(100_000)] {
            assert!(!holds("a != 2", json), "{json:.20}");
        }
    }

    #[test]
    fn an_error_says_what_was_expected_and_where() {
        for (text, expected) in [
            ("", "a field at the end"),
            ("a..b == 1", "a field at '.b == 1'"),
            ("a[x] == 1", "a field"),
            ("status", "or contains at the end"),
            ("a ===1", "a value at '=1'"),
            (r#"a == "open"#, "a value"),
            ("a == [1]", "a value"),
            ("a < true", "a number or a string at 'true'"),
            ("a == 1 or b == 2", "'and' at 'or b == 2'"),
            (&"é".repeat(600), "more than 1024 bytes"),
        ] {
            let error = text.parse::<Conditions>().unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
