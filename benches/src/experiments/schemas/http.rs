//! One HTTP connection that does little work, because it shares the cores with the node.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

pub struct Http(BufReader<TcpStream>);

impl Http {
    pub fn connect(address: SocketAddr) -> Result<Http> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Http(BufReader::new(stream)))
    }

    /// Returns the id.
    pub fn register(&mut self, subject: &str, schema: &Value) -> Result<i32> {
        let body = json!({"schema": schema.to_string()}).to_string();
        let response: Value =
            serde_json::from_slice(&self.send("POST", &format!("/subjects/{subject}/versions"), &body)?)?;
        Ok(response["id"].as_i64().context("the response has no id")?.try_into()?)
    }

    /// Returns the body of a successful response.
    pub fn send(&mut self, method: &str, path: &str, body: &str) -> Result<Vec<u8>> {
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        self.0.get_mut().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(self.0.read_line(&mut head)? > 0, "the registry closed the connection");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut response = vec![0; length.context("the response has no length")?.parse()?];
        self.0.read_exact(&mut response)?;
        ensure!(head.starts_with("HTTP/1.1 200"), "{method} {path}: {}", String::from_utf8_lossy(&response));
        Ok(response)
    }
}
