//! Writes and reads any message by its declaration, with values as JSON, and inflates one field on the way.

use bytes::{Buf, BufMut};
use serde_json::{Map, Value, json};
use thalweg_model::limits::STRING_BYTES_MAX;
use thalweg_wire::codec::{FieldSpec, Kind};
use thalweg_wire::{Api, messages};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Inflation {
    /// A string or byte field of this length.
    Text(usize),
    /// An array of this many copies of its first element.
    Copies(usize),
    /// The same, with another name or number in each element.
    Distinct(usize),
}

/// A string or an array of a request.
#[derive(Clone, Debug)]
pub(super) struct Place {
    /// Such as `/topics/name`. Paths lead through the first element of each array.
    pub path: String,
    pub is_array: bool,
}

pub(super) struct Encoder<'a> {
    pub out: Vec<u8>,
    /// Every string and array that was written.
    pub places: Vec<Place>,
    version: i16,
    is_flexible: bool,
    target: Option<(&'a str, Inflation)>,
    /// While a distinct element is written: the positions of its first string and of its first number.
    variable: Option<(Option<usize>, Option<usize>)>,
}

impl<'a> Encoder<'a> {
    /// A field that `request` lacks is 0, empty or null, and an array that it lacks has one such element if it is inflated.
    pub(super) fn request(
        key: Api,
        version: i16,
        request: &Value,
        target: Option<(&'a str, Inflation)>,
    ) -> Encoder<'a> {
        let is_flexible = key.is_flexible(version);
        let mut encoder = Encoder { out: Vec::new(), places: Vec::new(), version, is_flexible, target, variable: None };
        encoder.structure("", &message_fields(key, true), request);
        encoder
    }

    fn structure(&mut self, path: &str, fields: &[FieldSpec], value: &Value) {
        for name in value.as_object().into_iter().flat_map(Map::keys) {
            assert!(fields.iter().any(|field| field.name == name), "{path} has no field {name}");
        }
        let mut tags = Vec::new();
        let version = self.version;
        for field in fields.iter().filter(|field| field.versions.contains(version)) {
            let (path, start) = (format!("{path}/{}", field.name), self.out.len());
            self.field(&path, &field.kind, field.nullable.contains(version), &value[field.name]);
            if let Some(tag) = field.tag {
                let bytes = self.out.split_off(start);
                tags.extend(self.is_within_target(&path).then_some((tag, bytes)));
            }
        }
        if self.is_flexible {
            self.varint(tags.len());
            for (tag, bytes) in tags {
                self.varint(tag as usize);
                self.varint(bytes.len());
                self.out.extend(bytes);
            }
        }
    }

    fn is_within_target(&self, path: &str) -> bool {
        let rest = self.target.and_then(|(target, _)| target.strip_prefix(path));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    fn field(&mut self, path: &str, kind: &Kind, is_nullable: bool, value: &Value) {
        let inflation = self.target.filter(|(target, _)| *target == path).map(|(_, inflation)| inflation);
        let is_null = is_nullable && value.is_null() && !self.is_within_target(path);
        let number = value.as_i64().unwrap_or(0);
        match kind {
            Kind::Bool => self.out.put_u8(u8::from(value == true)),
            Kind::Int8 => self.out.put_i8(number as i8),
            Kind::Int16 => self.out.put_i16(number as i16),
            Kind::Int64 if value.is_f64() => self.out.put_f64(value.as_f64().unwrap()),
            Kind::Int32 | Kind::Int64 => {
                self.out.put_int(number, if matches!(kind, Kind::Int32) { 4 } else { 8 });
                if let Some((_, position)) = &mut self.variable {
                    position.get_or_insert(self.out.len() - 4);
                }
            }
            Kind::Uuid => self.out.extend(if value.is_null() { vec![0; 16] } else { bytes_of(value) }),
            Kind::String | Kind::Bytes => {
                self.places.push(Place { path: path.to_owned(), is_array: false });
                let mut bytes = match inflation {
                    Some(Inflation::Text(length)) => text(path, length).into_bytes(),
                    _ if value.is_object() || value[0].is_array() || value[0].is_string() => {
                        self.document(path, value).to_string().into_bytes()
                    }
                    _ => bytes_of(value),
                };
                let is_string = matches!(kind, Kind::String);
                let varies = is_string && !is_null && matches!(self.variable, Some((None, _)));
                bytes.extend(if varies { SUFFIX } else { b"" });
                self.length((!is_null).then_some(bytes.len()), if is_string { 2 } else { 4 });
                self.out.extend_from_slice(&bytes);
                if varies {
                    self.variable = Some((Some(self.out.len() - SUFFIX.len()), None));
                }
            }
            Kind::Array(element) => self.array(path, element, is_null, value, inflation),
            Kind::Structure(fields) => {
                if is_nullable {
                    self.out.put_i8(if is_null { -1 } else { 1 });
                }
                let start = self.out.len();
                self.structure(path, &fields(), value);
                self.out.truncate(if is_null { start } else { self.out.len() });
            }
        }
    }

    fn array(&mut self, path: &str, kind: &Kind, is_null: bool, value: &Value, inflation: Option<Inflation>) {
        self.places.push(Place { path: path.to_owned(), is_array: true });
        let inner = if matches!(kind, Kind::Structure(_)) { path.to_owned() } else { format!("{path}/*") };
        if let Some(Inflation::Copies(count) | Inflation::Distinct(count)) = inflation {
            self.length(Some(count), 4);
            self.variable = matches!(inflation, Some(Inflation::Distinct(_))).then_some((None, None));
            let start = self.out.len();
            self.field(&inner, kind, false, &value[0]);
            let (mut element, variable) = (self.out.split_off(start), self.variable.take());
            for number in 0..count {
                match variable {
                    Some((Some(at), _)) => write_digits(&mut element[at - start..][..SUFFIX.len()], number),
                    Some((None, Some(at))) => {
                        element[at - start..][..4].copy_from_slice(&(number as i32).to_be_bytes())
                    }
                    Some((None, None)) | None => {}
                }
                self.out.extend_from_slice(&element);
            }
            return;
        }
        let given = value.as_array().map_or(&[][..], Vec::as_slice);
        let count = given.len().max(usize::from(self.is_within_target(path)));
        self.length((!is_null).then_some(count), 4);
        // An element is written even for an empty array, to find its places.
        let (start, variable) = (self.out.len(), self.variable);
        for position in 0..count.max(1) {
            self.field(&inner, kind, false, &value[position]);
        }
        if count == 0 {
            self.out.truncate(start);
            self.variable = variable;
        }
    }

    /// The JSON subject of an Inspect request.
    fn document(&mut self, path: &str, value: &Value) -> Value {
        if value.is_string() || value.is_array() {
            self.places.push(Place { path: path.to_owned(), is_array: value.is_array() });
        }
        match (value, self.target.filter(|(target, _)| *target == path)) {
            (_, Some((_, Inflation::Text(length)))) => json!(text(path, length)),
            (_, Some((_, Inflation::Copies(count) | Inflation::Distinct(count)))) => json!(vec![&value[0]; count]),
            (Value::Object(fields), None) => {
                fields.iter().map(|(name, value)| (name, self.document(&format!("{path}/{name}"), value))).collect()
            }
            (Value::Array(items), None) => items.iter().map(|item| self.document(&format!("{path}/*"), item)).collect(),
            _ => value.clone(),
        }
    }

    fn length(&mut self, length: Option<usize>, plain_bytes: usize) {
        match self.is_flexible {
            true => self.varint(length.map_or(0, |length| length + 1)),
            false => self.out.put_int(length.map_or(-1, |length| length as i64), plain_bytes),
        }
    }

    fn varint(&mut self, value: usize) {
        prost::encoding::encode_varint(value as u64, &mut self.out);
    }
}

/// A value is a list of distinct items, which is the worst case of APPEND. Anything else is a name that no request has used.
fn text(path: &str, length: usize) -> String {
    if !path.ends_with("/value") {
        return thalweg_tests::unique(&"x".repeat(length - 17));
    }
    let mut bytes = vec![b','; length];
    for (number, item) in bytes.chunks_mut(8).enumerate() {
        let digit_count = item.len().min(7);
        write_digits(&mut item[..digit_count], number);
    }
    String::from_utf8(bytes).unwrap()
}

fn write_digits(into: &mut [u8], mut number: usize) {
    for digit in into.iter_mut().rev() {
        (*digit, number) = (b'0' + (number % 10) as u8, number / 10);
    }
}

fn bytes_of(value: &Value) -> Vec<u8> {
    match value {
        Value::Array(bytes) => bytes.iter().map(|byte| byte.as_u64().unwrap() as u8).collect(),
        _ => value.as_str().unwrap_or_default().into(),
    }
}

pub(super) struct Decoder<'a> {
    rest: &'a [u8],
    version: i16,
    is_flexible: bool,
    /// Those that are not 0.
    pub error_codes: Vec<i16>,
    /// The fields with a string that Kafka's clients refuse.
    pub overlong: Vec<&'static str>,
}

impl<'a> Decoder<'a> {
    pub(super) fn response(key: Api, version: i16, body: &'a [u8]) -> (Value, Decoder<'a>) {
        let is_flexible = key.is_flexible(version);
        let mut decoder = Decoder { rest: body, version, is_flexible, error_codes: Vec::new(), overlong: Vec::new() };
        let value = decoder.structure(&message_fields(key, false));
        assert!(decoder.rest.is_empty(), "the response to {key} has bytes after its last field");
        (value, decoder)
    }

    fn structure(&mut self, fields: &[FieldSpec]) -> Value {
        let mut values = Map::new();
        let version = self.version;
        for field in fields.iter().filter(|field| field.versions.contains(version) && field.tag.is_none()) {
            let is_marked = matches!(field.kind, Kind::Structure(_)) && field.nullable.contains(version);
            if !is_marked || self.rest.get_i8() == 1 {
                values.insert(field.name.to_owned(), self.field(field.name, &field.kind));
            }
        }
        for _ in 0..if self.is_flexible { self.varint() } else { 0 } {
            let (_, size) = (self.varint(), self.varint());
            self.take(size);
        }
        Value::Object(values)
    }

    fn field(&mut self, name: &'static str, kind: &Kind) -> Value {
        match kind {
            Kind::Bool | Kind::Int8 => self.rest.get_i8().into(),
            Kind::Int16 => {
                let number = self.rest.get_i16();
                self.error_codes.extend((name.ends_with("error_code") && number != 0).then_some(number));
                number.into()
            }
            Kind::Int32 => self.rest.get_i32().into(),
            Kind::Int64 => self.rest.get_i64().into(),
            Kind::Uuid => self.take(16).into(),
            Kind::Bytes => {
                let length = self.length(4);
                self.take(length).len().into()
            }
            Kind::String => {
                let length = self.length(2);
                self.overlong.extend((length > STRING_BYTES_MAX && name != "document").then_some(name));
                std::str::from_utf8(self.take(length)).unwrap().into()
            }
            Kind::Array(element) => (0..self.length(4)).map(|_| self.field(name, element)).collect(),
            Kind::Structure(fields) => self.structure(&fields()),
        }
    }

    /// 0 for null.
    fn length(&mut self, plain_bytes: usize) -> usize {
        match (self.is_flexible, plain_bytes) {
            (true, _) => self.varint().saturating_sub(1),
            (false, 2) => self.rest.get_i16().max(0) as usize,
            (false, _) => self.rest.get_i32().max(0) as usize,
        }
    }

    fn varint(&mut self) -> usize {
        prost::encoding::decode_varint(&mut self.rest).unwrap() as usize
    }

    fn take(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }
}

fn message_fields(api: Api, is_request: bool) -> Vec<FieldSpec> {
    let spec = messages::specs().into_iter().find(|spec| spec.api == api && spec.is_request == is_request);
    (spec.unwrap().fields)()
}

/// Room for an element's number at the end of its name.
const SUFFIX: &[u8] = b"0000000";
