//! Writes keys as Kafka's serializers for integers do.

use bytes::Bytes;
use serde_json::json;
use thalweg_client::ProducerRecord;
use thalweg_common::text::{as_base64, as_text};

use crate::call::Call;
use crate::command_line::CommandLine;
use crate::error::{ApiError, Result};

/// `None` for the type `text`.
pub(super) fn encode(key_type: &str, key: Option<&str>) -> Result<Option<Bytes>> {
    let text = key.unwrap_or_default().trim();
    let (bytes, max) = match key_type {
        "text" => return Ok(None),
        "int32" => (text.parse::<i32>().map(|number| number.to_be_bytes().to_vec()), i64::from(i32::MAX)),
        "int64" => (text.parse::<i64>().map(|number| number.to_be_bytes().to_vec()), i64::MAX),
        _ => return Err(ApiError::invalid("key_type must be text, int32 or int64")),
    };
    let invalid = |_| ApiError::invalid(format!("an {key_type} key must be a whole number from {} to {max}", -max - 1));
    Ok(Some(bytes.map_err(invalid)?.into()))
}

/// An argument cannot hold a zero byte, so the command reads the record as JSON.
pub(super) fn command(call: &Call, record: &ProducerRecord, headers: &[String]) -> CommandLine {
    let mut saved = json!({});
    for (name, bytes) in [("key", record.key.as_deref()), ("payload", record.value.as_deref())] {
        match as_base64(bytes) {
            Some(encoded) => saved[format!("{name}_base64")] = json!(encoded),
            None => saved[name] = json!(as_text(bytes)),
        }
    }
    let mut line = call.command("topic/produce", Some(&record.topic));
    line.option("-p", record.partition);
    line.option("--header", headers);
    line.switch("--json", true);
    line.input(&saved.to_string());
    line
}
