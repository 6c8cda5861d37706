//! Requests to a schema registry over plain HTTP.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::{DEADLINE, until_value};

/// The status and the JSON body. `line` is a method and a path. Each of `headers` ends with CRLF; without any, `Host` is sent.
pub fn call(url: &str, line: &str, headers: &str, body: &str) -> (u16, Value) {
    let address = url.trim_start_matches("http://");
    let headers = if headers.is_empty() { format!("Host: {address}\r\n") } else { headers.to_owned() };
    let mut stream = TcpStream::connect(address).expect("the node serves the registry");
    stream.set_read_timeout(Some(DEADLINE)).expect("a socket takes a timeout");
    // HTTP/1.0 has no chunks.
    let head = format!("{line} HTTP/1.0\r\n{headers}Content-Type: application/json\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).expect("the node reads the request");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a whole response");
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
    (status, serde_json::from_str(body).unwrap_or_default())
}

/// As [`call`], repeated while the status is 5xx.
pub fn until_served(url: &str, line: &str, body: &str) -> (u16, Value) {
    until_value(line, || call(url, line, "", body), |response| response.0 < 500)
}

/// The body that registers an empty Avro record with this name. It has no spaces.
pub fn record(name: &str) -> String {
    json!({"schema": json!({"type": "record", "name": name, "fields": []}).to_string()}).to_string()
}

/// Registers [`record`], and returns its id.
pub fn register(url: &str, subject: &str, name: &str) -> i64 {
    let response = until_served(url, &format!("POST /subjects/{subject}/versions"), &record(name));
    response.1["id"].as_i64().unwrap_or_else(|| panic!("{subject}: {response:?}"))
}

/// The name of the Avro record with this id, if there is one.
pub fn name_of(url: &str, id: i64) -> Option<String> {
    let (_, body) = until_served(url, &format!("GET /schemas/ids/{id}"), "");
    serde_json::from_str::<Value>(body["schema"].as_str()?).ok()?["name"].as_str().map(str::to_owned)
}
